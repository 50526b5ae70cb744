package recipes

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/internal/format/skillpack"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// maxList limits the names in one detail.
const maxList = 200

// unfixedOf says what a rerun cannot hold fixed, by kind. own is false for a recipe that another agent shared.
func unfixedOf(r *skerryv1.Recipe, ask *skerryv1.RerunArtifactRequest, own bool) map[string]string {
	c, out := r.GetCommand(), map[string]string{}
	note := func(applies bool, kind, format string, args ...any) {
		if applies {
			out[kind] = fmt.Sprintf(format, args...)
		}
	}
	variables, network, verdict := variablesDetail(c, ask.GetEnv()), networkOf(r, ask), r.GetVerdict()
	original := networkOf(r, nil)
	note(variables != "", "variables", "%s", variables)
	note(c.GetStdinBytes() > 0, "stdin", "the original read %d bytes of standard input, which were not recorded", c.GetStdinBytes())
	note(!c.GetComplete(), "record", "any variables and standard input, which the original's runner was too old to record")
	note(len(c.GetVolumes()) > 0, "volumes", "the content of the volumes %s, which are read-only unless the rerun asks for writable ones", list(c.GetVolumes()))
	note(len(c.GetVolumes()) > 0 && ask.GetWritableVolumes(), "volumes", "the content of the volumes %s, which the rerun may change", list(c.GetVolumes()))
	note(network != skerryv1.NetworkNone, "network", "what the network returns under the policy %s", network)
	note(network != original, "network", "the network: the original had the policy %s, and the rerun has %s", original, network)
	note(len(r.GetDevices()) > 0, "devices", "the devices and their driver; the original had %s", devicesText(r.GetDevices()))
	note(c.GetPersistentHome(), "home", "the persistent home, which starts empty")
	note(usesSkills(c), "skills", "the skills in %s, which are the current ones", skillpack.Dir)
	note(c.GetImage() == "", "host", "the host's programs, libraries, kernel and CPU; the original ran on %s", r.GetRunner())
	note(c.GetImage() != "", "host", "the host's kernel and CPU; the original ran on %s", r.GetRunner())
	note(c.GetImage() != "" && r.GetImageId() == "", "image", "the image %s, which is kept by name only", c.GetImage())
	note(r.GetEnvironmentByName(), "environment", "the base %s, which is kept by name only", r.GetEnvironment().GetName())
	note(len(r.GetOverlapping()) > 0 || c.GetJoin() != "", "concurrency", "other executions ran beside the original, and may have written the file or its inputs: %s", list(r.GetOverlapping()))
	note(r.GetIdentifiedBy() == "" && len(r.GetOverlapping()) > 0, "concurrency", "an older runner guessed this command among executions that ran at the same time; another may have written the file: %s", list(r.GetOverlapping()))
	note(verdict != nil && verdict.ExitCode == nil, "stopped", "the moment at which the original was stopped (%s)", verdict.GetKind())
	note(!own, "sensitive_paths", "files that may hold credentials, such as .env, are left out of another agent's recipe")
	return out
}

func variablesDetail(c *skerryv1.Command, given map[string]string) string {
	var unset, changed []string
	for _, name := range c.GetEnvNames() {
		_, recorded := c.GetEnv()[name]
		if _, ok := given[name]; !ok && !recorded {
			unset = append(unset, name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(given)) {
		if value, recorded := c.GetEnv()[name]; !recorded || value != given[name] {
			changed = append(changed, name)
		}
	}
	var parts []string
	if len(unset) > 0 {
		parts = append(parts, "variables that are unset, because their values were not recorded: "+list(unset))
	}
	if len(changed) > 0 {
		parts = append(parts, "variables with the caller's values: "+list(changed))
	}
	return strings.Join(parts, "; ")
}

func usesSkills(c *skerryv1.Command) bool {
	words := slices.Concat([]string{c.GetShell(), c.GetScriptPath()}, c.GetArgv(), c.GetArguments())
	return slices.ContainsFunc(words, func(word string) bool { return strings.Contains(word, skillpack.Dir+"/") })
}

func devicesText(devices []*skerryv1.DeviceUse) string {
	if len(devices) == 0 {
		return ""
	}
	return strings.TrimSpace(fmt.Sprintf("%d x %s %s", len(devices), devices[0].GetKind(), devices[0].GetModel()))
}

func list(names []string) string {
	text := strings.Join(names, ", ")
	if len(text) > maxList {
		return input.Clip(text, maxList) + "..."
	}
	return text
}

func apiUnfixed(details map[string]string) (out []*skerryv1.Unfixed) {
	for _, kind := range slices.Sorted(maps.Keys(details)) {
		if kind != checkedKey {
			out = append(out, &skerryv1.Unfixed{Kind: kind, Detail: details[kind]})
		}
	}
	return out
}
