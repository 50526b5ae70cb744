package pip

import (
	"cmp"
	"context"
	"embed"
	"encoding/json"
	"fmt"

	"skerry.internal/envmgr"
	"skerry.internal/envmgr/conda"
	"skerry.internal/envmgr/internal/pydriver"
)

//go:embed driver/*.py
var driver embed.FS

// plan is the driver's input.
type plan struct {
	Step        string           `json:"step"`
	Operation   envmgr.Operation `json:"operation"`
	Prefix      string           `json:"prefix"`
	Archives    string           `json:"archives"`
	Downloads   string           `json:"downloads"`
	IndexDir    string           `json:"index_dir"`
	Interpreter string           `json:"interpreter"`
	UV          string           `json:"uv,omitempty"`
	// Packages and Wheels are what this change names. Specs are all requests so far.
	Packages     []string       `json:"packages,omitempty"`
	Wheels       []envmgr.Wheel `json:"wheels,omitempty"`
	Specs        []string       `json:"specs,omitempty"`
	Constraints  []string       `json:"constraints,omitempty"`
	Options      []string       `json:"options,omitempty"`
	Index        string         `json:"index,omitempty"`
	ExtraIndexes []string       `json:"extra_indexes,omitempty"`
	FindLinks    []string       `json:"find_links,omitempty"`
	Offline      bool           `json:"offline,omitempty"`
	OnlyBinary   bool           `json:"only_binary,omitempty"`
	SkipImport   bool           `json:"skip_import,omitempty"`
	// Parent is where the making step sees the prefix as it was before the change.
	Parent string `json:"parent"`
	// Fresh creates the venv first.
	Fresh bool `json:"fresh,omitempty"`
	// Locked means that Packages includes all dependencies.
	Locked bool `json:"locked,omitempty"`
	// URLs are those of a lock's files, by digest.
	URLs map[string]string `json:"urls,omitempty"`
	// Installed has the digests of the parent's packages, by name.
	Installed map[string]string `json:"installed,omitempty"`
}

// Plan implements envmgr.Manager.
func (m *Manager) Plan(ctx context.Context, env envmgr.Environment, rev envmgr.Revision, parent *envmgr.Revision) ([]envmgr.Step, error) {
	c := rev.Change
	p := plan{Operation: rev.Operation, Prefix: envmgr.PrefixDir, Archives: envmgr.ArchivesDir, Downloads: envmgr.DownloadsDir, IndexDir: envmgr.IndexDir,
		Interpreter: m.cfg.Interpreter, UV: cmp.Or(m.cfg.SandboxUV, m.cfg.UV), Packages: c.Packages, Wheels: c.Wheels, Constraints: c.Constraints,
		Index: c.Sources.Index, ExtraIndexes: c.Sources.ExtraIndexes, FindLinks: c.Sources.FindLinks, Offline: c.Sources.Offline,
		Options: c.Options, Parent: envmgr.ToolsDir, OnlyBinary: c.OnlyBinary, SkipImport: c.SkipImport, Fresh: rev.Operation == envmgr.OpCreate && parent == nil}
	p.URLs = c.URLs
	if rev.Operation == envmgr.OpRebuild {
		p.Fresh = env.Manager != "conda"
		p.setLock(*c.Lock)
	}
	var steps []envmgr.Step
	if p.Fresh || p.namesPackages() {
		p.setHistory(rev.Specs, parent)
		s, err := m.makingStep(ctx, p, c.Sources.Hosts)
		if err != nil {
			return nil, err
		}
		if parent != nil && (parent.Shared || parent.Agent == rev.Agent) {
			s.Tools = parent.ID
		}
		steps = append(steps, s)
	}
	p.Step = "check"
	s, err := m.step(p, "check")
	return append(steps, s), err
}

func (p *plan) namesPackages() bool { return len(p.Packages)+len(p.Wheels) > 0 }

func (p *plan) setHistory(specs []envmgr.Spec, parent *envmgr.Revision) {
	for _, s := range specs {
		if s.Manager == "pip" {
			p.Specs = append(p.Specs, s.Text)
		}
	}
	if parent == nil || p.Locked {
		return
	}
	p.Installed = map[string]string{}
	for _, have := range parent.Packages {
		if have.Manager == "pip" {
			p.Installed[have.Name] = have.SHA256
		}
	}
}

func (p *plan) setLock(l envmgr.Lock) {
	p.Locked, p.SkipImport, p.Packages, p.URLs = true, true, lockedEntries(l), map[string]string{}
	for _, layer := range l.Layers {
		for _, want := range layer.Packages {
			if _, err := hostOf(want.URL); err == nil && layer.Manager == "pip" && want.SHA256 != "" {
				p.URLs[want.SHA256] = want.URL
			}
		}
	}
}

func (m *Manager) makingStep(ctx context.Context, p plan, hosts []string) (envmgr.Step, error) {
	p.Step = "make"
	s, err := m.step(p, "install")
	if err != nil {
		return s, err
	}
	s.WritesPrefix, s.KeepsIndex, s.Wheels = true, p.UV != "", p.Wheels
	if p.namesPackages() && p.Operation != envmgr.OpUninstall {
		s.Hosts = hosts
	}
	ca, err := m.certificates(ctx)
	if ca != nil {
		s.Files["ca.pem"] = ca
	}
	return s, err
}

func (m *Manager) step(p plan, name string) (envmgr.Step, error) {
	b, err := json.Marshal(p)
	if err != nil {
		return envmgr.Step{}, fmt.Errorf("plan of step %s: %w", name, err)
	}
	files := map[string][]byte{"layers.py": conda.Layers, "plan.json": b}
	modules, err := driver.ReadDir("driver")
	if err != nil {
		return envmgr.Step{}, err
	}
	for _, module := range modules {
		if files[module.Name()], err = driver.ReadFile("driver/" + module.Name()); err != nil {
			return envmgr.Step{}, err
		}
	}
	s := pydriver.Step(name, m.cfg.Interpreter, files)
	s.Timeout = m.cfg.Timeout
	return s, nil
}
