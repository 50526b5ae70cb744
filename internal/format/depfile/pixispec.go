package depfile

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// onlyFields refuses a dependency that is neither a string nor a table of the named fields.
func onlyFields(name string, spec any, at string, allowed ...string) error {
	table, isTable := spec.(map[string]any)
	if _, isText := spec.(string); !isText && !isTable {
		return refuse(at, `write it as NAME = "VERSION"`, "%.80q has no version in quotes", name)
	}
	for _, key := range keys(table) {
		if !slices.Contains(allowed, key) {
			return refuse(at, "give a version instead, or "+pixiRemedy, "%.80q has the unsupported field %.40q", name, key)
		}
	}
	return nil
}

// inherit resolves workspace = true. The fields beside it override those of the workspace.
func (w *pixiWorkspace) inherit(name string, spec any) (_ any, ok bool) {
	own, _ := spec.(map[string]any)
	if own["workspace"] != true {
		return spec, true
	}
	merged := map[string]any{}
	switch shared := w.Dependencies[name].(type) {
	case string:
		merged["version"] = shared
	case map[string]any:
		maps.Copy(merged, shared)
	default:
		return nil, false
	}
	maps.Copy(merged, own)
	delete(merged, "workspace")
	return merged, true
}

func (p *parser) pixiConda(name string, spec any, at string) error {
	if field(spec, "path") != "" && p.flag(optNoLocal) {
		return nil
	}
	if field(spec, "path") != "" {
		return refuse(at, "publish it in a channel; "+optNoLocal+" leaves it out", "%.80q is a conda package that pixi builds from source", name)
	}
	if err := onlyFields(name, spec, at, "version", "build", "channel"); err != nil {
		return err
	}
	text, version := name, cmp.Or(textOr(spec, "version"), "*")
	if channel := field(spec, "channel"); channel != "" {
		text = pixiChannel(channel) + "::" + name
	}
	if build := field(spec, "build"); build != "" {
		text += "[version='" + version + "',build='" + build + "']"
	} else if version != "*" {
		text += " " + version
	}
	if p.bytes += len(text); p.bytes > 2*MaxBytes { // each feature can inherit the same long spec
		return tooManyLines(at)
	}
	p.Conda = append(p.Conda, Entry{text, at})
	return nil
}

func (p *parser) pixiPip(name string, spec any, at string) error {
	if err := onlyFields(name, spec, at, "version", "extras", "index", "git", "rev", "tag", "branch", "subdirectory", "url", "path", "editable", "env-markers"); err != nil {
		return err
	}
	table, _ := spec.(map[string]any)
	extras, marker := "", prefixed(" ; ", field(spec, "env-markers"))
	if list := texts(table["extras"]); len(list) > 0 {
		extras = "[" + strings.Join(list, ",") + "]"
	}
	line, subdirectory := name+extras, prefixed("#subdirectory=", field(spec, "subdirectory"))
	switch version := textOr(spec, "version"); {
	case field(spec, "path") != "":
		return p.lockedLocal(field(spec, "path"), extras+marker, "", table["editable"] == true, at)
	case field(spec, "git") != "":
		line += " @ git+" + strings.TrimPrefix(field(spec, "git"), "git+") + prefixed("@", cmp.Or(field(spec, "rev"), field(spec, "tag"), field(spec, "branch"))) + subdirectory
	case field(spec, "url") != "":
		line += " @ " + field(spec, "url") + subdirectory
	case version != "*" && version != "":
		line += " " + version
	}
	if index := field(spec, "index"); index != "" && !slices.ContainsFunc(p.ExtraIndexes[:min(len(p.ExtraIndexes), maxFiles)], func(e Entry) bool { return e.Text == index }) {
		p.ExtraIndexes = append(p.ExtraIndexes, Entry{index, at})
		p.warn(at, "the index is searched for all packages; to prevent that, %s", pixiRemedy)
	}
	p.Pip = append(p.Pip, Entry{line + marker, at})
	return nil
}

func (p *parser) pixiOptions(options map[string]any, entry func(string) Entry) error {
	for _, key := range keys(options) {
		switch value := options[key]; {
		case key == "index-url":
			p.Index = entry(field(options, key))
		case key == "extra-index-urls":
			for _, index := range texts(value) {
				p.ExtraIndexes = append(p.ExtraIndexes, entry(index))
			}
		case key == "find-links":
			links, _ := value.([]any)
			for _, link := range links {
				e := entry(cmp.Or(field(link, "path"), field(link, "url")))
				if err := p.option(include{name: p.Path}, Option{"--find-links", e.Text}, e.At); err != nil {
					return err
				}
			}
		case key == "no-build-isolation" && value == true:
			p.addOption(Option{Name: "--no-build-isolation"})
		default:
			p.warn(p.Path, "%.40q in pypi-options is not applied", key)
		}
	}
	return nil
}

// pixiActivation sets the variables that need no shell.
func (p *parser) pixiActivation(t pixiTarget, at string) {
	if len(t.Activation.Scripts) > 0 {
		p.warn(at, "the activation scripts are not run")
	}
	for _, name := range keys(t.Activation.Env) {
		value := t.Activation.Env[name]
		if delete(p.Variables, name); strings.ContainsAny(value, "$`") {
			p.warn(at, "the variable %.80s is not set: its value needs a shell", name)
			continue
		}
		if p.Variables == nil {
			p.Variables = map[string]string{}
		}
		p.Variables[name] = value
	}
}
