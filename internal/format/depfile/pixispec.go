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

func (r *pixiReader) addConda(name string, spec any, at string) error {
	if field(spec, "path") != "" && r.choice.flag(optNoLocal) {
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
	if err := r.locked.budget.spend(len(text)); err != nil { // each feature can inherit the same long spec
		return err
	}
	r.file.Conda = append(r.file.Conda, Entry{text, at})
	return nil
}

func (r *pixiReader) addPip(name string, spec any, at string) error {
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
		return r.locked.lockedLocal(field(spec, "path"), extras+marker, "", table["editable"] == true, at)
	case field(spec, "git") != "":
		line += " @ git+" + strings.TrimPrefix(field(spec, "git"), "git+") + prefixed("@", cmp.Or(field(spec, "rev"), field(spec, "tag"), field(spec, "branch"))) + subdirectory
	case field(spec, "url") != "":
		line += " @ " + field(spec, "url") + subdirectory
	case version != "*" && version != "":
		line += " " + version
	}
	if index := field(spec, "index"); index != "" && !slices.ContainsFunc(r.file.ExtraIndexes[:min(len(r.file.ExtraIndexes), maxFiles)], func(e Entry) bool { return e.Text == index }) {
		r.file.ExtraIndexes = append(r.file.ExtraIndexes, Entry{index, at})
		r.file.warn(at, "the index is searched for all packages; to prevent that, %s", pixiRemedy)
	}
	r.file.Pip = append(r.file.Pip, Entry{line + marker, at})
	return nil
}

func (r *pixiReader) addOptions(options map[string]any) error {
	for _, key := range keys(options) {
		switch value := options[key]; {
		case key == "index-url":
			r.file.Index = r.entry(field(options, key))
		case key == "extra-index-urls":
			for _, index := range texts(value) {
				r.file.ExtraIndexes = append(r.file.ExtraIndexes, r.entry(index))
			}
		case key == "find-links":
			links, _ := value.([]any)
			for _, link := range links {
				e := r.entry(cmp.Or(field(link, "path"), field(link, "url")))
				if err := r.pip.option(include{name: r.file.Path}, Option{"--find-links", e.Text}, e.At); err != nil {
					return err
				}
			}
		case key == "no-build-isolation" && value == true:
			r.file.addOption(Option{Name: "--no-build-isolation"})
		default:
			r.file.warn(r.file.Path, "%.40q in pypi-options is not applied", key)
		}
	}
	return nil
}
