package depfile

import (
	"cmp"
	"slices"
	"strings"

	"skerry.internal/internal/base/lazyre"
)

var tomlKey = lazyre.New(`(?m)^[ \t]*([\w.-]+)[ \t]*=`)

// toml finds the format of a TOML file from its top-level keys, and reads it.
func (p *parser) toml(text string) error {
	if over := tomlLimits.TOML(text); over != nil {
		return p.overLimit(text, over)
	}
	var top map[string]any
	if err := p.decodeTOML(text, &top); err != nil {
		return err
	}
	p.FromFileDir = true
	has := func(keys ...string) bool { return lookup(top, keys...) != nil }
	switch {
	case has("lock-version"):
		return p.pylock(text, p.entries(text, false))
	case has("metadata", "content-hash"):
		return (&poetryLockReader{file: &p.File, choice: p.choice, locked: p.locked, beside: p.beside, source: p}).read(text)
	case has("metadata", "lock_version"):
		return refuse(p.Path, exportRemedies["pdm.lock"], "is a lock of PDM, which is not supported")
	case has("version") && has("requires-python"):
		return (&uvLockReader{file: &p.File, choice: p.choice, locked: p.locked, beside: p.beside, source: p}).read(text)
	case !has("project") && (has("packages") || has("dev-packages")) && (has("source") || has("requires")):
		return refuse(p.Path, exportRemedies["Pipfile.lock"], "is a Pipfile, which is not supported")
	case has("workspace", "channels"), has("project", "channels"), has("project", "platforms") && !has("project", "dependencies"):
		p.beside.nameLocks("pixi.lock")
		m := pixiManifest{raw: top, base: "pixi.toml"}
		if err := p.decodeTOML(text, &m); err != nil {
			return err
		}
		return p.pixi(&m, p.entries(text, true))
	}
	p.beside.nameLocks("uv.lock", "pixi.lock", "pylock.toml", "conda-lock.yml", "poetry.lock", "pdm.lock", "Pipfile.lock")
	if has("tool", "pixi", "workspace") || has("tool", "pixi", "project") {
		listed, _ := lookup(top, "project", "dependencies").([]any)
		if p.choice.flag(optPixiEnvironment) || len(listed) == 0 && !has("project", "dynamic") {
			return p.pixiProject(text, top)
		}
		p.warn(p.Path, "only the dependencies in [project] are installed; for those of [tool.pixi] too, add %s=default", optPixiEnvironment)
	}
	if err := p.pyproject(text, p.entries(text, false)); err != nil {
		return err
	}
	return p.foreignTables(top)
}

func lookup(value any, keys ...string) any {
	for _, key := range keys {
		table, _ := value.(map[string]any)
		value = table[key]
	}
	return value
}

// entries returns a function that gives a string, or else a key, the position where it first appears.
func (p *parser) entries(text string, withKeys bool) func(string) Entry {
	positions, keys := p.firstPositions(text, tomlString()), map[string]string{}
	if withKeys {
		keys = p.firstPositions(text, tomlKey())
	}
	return func(s string) Entry {
		return Entry{strings.TrimSpace(s), cmp.Or(keys[s], positions[unquoted.Replace(s)], p.Path)}
	}
}

// foreignTables refuses another tool's file that has [project] too, and so seems to list nothing.
func (p *parser) foreignTables(top map[string]any) error {
	for _, key := range keys(top) {
		switch {
		case slices.Contains([]string{"build-system", "project", "tool", "dependency-groups"}, key):
		case p.empty():
			return refuse(p.Path, formats, "lists no Python packages, and %.40q is not a table of pyproject.toml", key)
		case strings.Contains(key, "dependencies"):
			p.warn(p.Path, "the table %.40q is ignored", key)
		}
	}
	return nil
}

// pixi reads a manifest.
func (p *parser) pixi(m *pixiManifest, entry func(string) Entry) error {
	r := pixiReader{file: &p.File, choice: p.choice, locked: p.locked, pip: p, dir: p.beside.dir, entry: entry, lineCount: &p.lineCount}
	err := r.read(m)
	p.inferLanguage()
	return err
}

// pixiProject reads a pyproject.toml with [tool.pixi].
func (p *parser) pixiProject(text string, top map[string]any) error {
	var doc pixiProject
	if err := p.decodeTOML(text, &doc); err != nil {
		return err
	}
	m, entry := doc.manifest(), p.entries(text, true)
	m.raw, _ = lookup(top, "tool", "pixi").(map[string]any)
	if m.Dependencies == nil {
		m.Dependencies = map[string]any{}
	}
	if m.Dependencies["python"] == nil {
		m.Dependencies["python"] = cmp.Or(strings.ReplaceAll(doc.Project.RequiresPython, " ", ""), "*")
	}
	return p.pixi(m, entry)
}
