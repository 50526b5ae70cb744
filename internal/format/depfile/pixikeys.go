package depfile

import (
	"slices"
	"strings"
)

// These keys of a manifest are read, or do not change its packages. They follow pixi's schema.json.
var (
	targetKeys  = []string{"dependencies", "host-dependencies", "build-dependencies", "pypi-dependencies", "dev", "activation", "tasks"}
	featureKeys = append([]string{"channels", "platforms", "target", "pypi-options"}, targetKeys...)
	// A package matters only as a source dependency, which is refused. So do its variants.
	manifestKeys  = append([]string{"workspace", "project", "feature", "environments", "package", "tool", "$schema"}, featureKeys...)
	workspaceKeys = []string{"channels", "platforms", "pypi-options", "dependencies", "name", "version", "description", "authors", "license", "license-file", "readme",
		"homepage", "repository", "documentation", "preview", "requires-pixi", "s3-options", "target", "build-variants", "build-variants-files"}
	environmentKeys = []string{"features", "no-default-feature", "solve-group", "tasks"}
)

// solverDefaults are how the runner solves too.
var solverDefaults = map[string]string{"channel-priority": "strict", "solve-strategy": "highest"}

// unapplied returns the other keys that apply to an environment on this host, with their tables.
func (m *pixiManifest) unapplied(environment string) []string {
	out := otherKeys("", m.raw, append([]string{"constraints", "system-requirements"}, manifestKeys...))
	for _, name := range []string{"workspace", "project"} {
		out = append(out, otherKeys(name+".", m.raw[name], workspaceKeys)...)
		out = append(out, otherListKeys(name+".", m.raw[name])...)
	}
	names, withDefault := m.featureNames(environment)
	for _, name := range names {
		table, prefix := lookup(m.raw, "feature", name), "feature."+name+"."
		out = append(append(out, otherKeys(prefix, table, featureKeys)...), otherNestedKeys(prefix, table)...)
	}
	if withDefault {
		own := map[string]any{"constraints": m.raw["constraints"], "system-requirements": m.raw["system-requirements"]}
		out = append(append(out, otherKeys("", own, nil)...), otherNestedKeys("", m.raw)...)
	}
	return out
}

func otherKeys(prefix string, table any, known []string) (out []string) {
	fields, _ := table.(map[string]any)
	for _, key := range keys(fields) {
		inner, isTable := fields[key].(map[string]any)
		empty := fields[key] == nil || isTable && len(inner) == 0
		if usual, has := solverDefaults[key]; !empty && !slices.Contains(known, key) && (!has || fields[key] != usual) {
			out = append(out, shortened(prefix)+key)
		}
	}
	return out
}

// shortened limits a name that is copied for each key.
func shortened(name string) string { return name[:min(len(name), maxName)] }

func otherNestedKeys(prefix string, feature any) []string {
	out := otherListKeys(prefix, feature)
	for _, target := range hostTargets {
		out = append(out, otherKeys(prefix+"target."+target+".", lookup(feature, "target", target), targetKeys)...)
	}
	return out
}

// otherListKeys finds the cutoff of a channel, and the virtual packages of this host's platform.
func otherListKeys(prefix string, table any) (out []string) {
	prefix = shortened(prefix)
	channels, _ := lookup(table, "channels").([]any)
	for _, channel := range channels {
		out = append(out, otherKeys(prefix+"channels.", channel, []string{"channel", "priority"})...)
	}
	platforms, _ := lookup(table, "platforms").([]any)
	for _, platform := range platforms {
		if strings.HasPrefix(field(platform, "platform")+field(platform, "name"), condaPlatform) {
			out = append(out, otherKeys(prefix+"platforms.", platform, []string{"platform", "name"})...)
		}
	}
	return out
}

// sharedSolveGroup returns the group of an environment, if the dependencies of another limit its versions.
func (m *pixiManifest) sharedSolveGroup(environment string) string {
	group := field(m.Environments[environment], "solve-group")
	for name, other := range m.Environments {
		if name != environment && field(other, "solve-group") == group {
			return group
		}
	}
	return ""
}
