// Package conda manages environments of conda packages, which have their
// interpreter and libraries in their own prefix and need nothing of the host. A
// command line of conda's family does it, or py-rattler.
//
// Activation runs once after each conda change, in a sandbox. It reads etc/conda/env_vars.d and
// sources etc/conda/activate.d, and the revision keeps the resulting variables.
//
// Channel indexes are kept between the changes of an environment, so a failed solve is repeated with a
// fresh index. A conda package stays installed while a pip or CRAN package needs it.
//
// A revision that was stored without its requested specs gets them from its retained history at the
// next change. If that history is incomplete, all conda packages of the oldest retained revision count
// as requested. A lock marks its requested packages, and an explicit list requests all of them.
package conda

import (
	"bytes"
	"cmp"
	"context"
	"embed"
	"encoding/json"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"skerry.internal/envmgr"
	"skerry.internal/envmgr/internal/pydriver"
)

//go:embed *.py
var modules embed.FS

// Layers is the Python module layers, which tells what of a prefix is conda's. Other
// managers give it to the steps that change what lies above conda's packages.
//
//go:embed layers.py
var Layers []byte

//go:embed shipped.sh
var shipped []byte

// Config is what an operator chooses.
type Config struct {
	// Python is the host's interpreter, where sandboxes see it, that runs our driver.
	// Only Rattler requires it.
	Python string
	// Command is micromamba, mamba or conda. Rattler is the directory that py-rattler
	// was installed in. Both must lie where sandboxes see them. Neither: a command
	// line is looked for in PATH.
	Command, Rattler string
	// SandboxCommand is the path of Command in a step, if that differs.
	SandboxCommand string
	// Shown are directories that sandboxes see beside /usr.
	Shown []string
	// Preset of Preset, or Official.
	Preset string
	// AllowChannels are further channels, by name or URL, that agents may name; "*":
	// any by https. file: URLs are directories that sandboxes see; Offline: nothing
	// else is used.
	AllowChannels []string
	// ExtraHosts may be reached beside those of the channels, each "host:port".
	ExtraHosts []string
	Offline    bool
	// Timeout of one step.
	Timeout time.Duration
}

// Manager implements envmgr.Manager.
type Manager struct {
	cfg Config

	mu    sync.Mutex
	found *tool
}

// New makes a manager; it touches nothing.
func New(cfg Config) *Manager { return &Manager{cfg: cfg} }

// Preset tells whether there is one of this name.
func Preset(name string) bool {
	_, ok := presets[name]
	return ok || name == Official
}

// Name implements envmgr.Manager.
func (m *Manager) Name() string { return "conda" }

// Languages implements envmgr.Manager.
func (m *Manager) Languages() []envmgr.Language {
	return []envmgr.Language{envmgr.Python, envmgr.R}
}

// Available implements envmgr.Manager.
func (m *Manager) Available(ctx context.Context) error {
	_, err := m.tool(ctx)
	return err
}

// plan is what driver.py reads.
type plan struct {
	Step      string          `json:"step"`
	Operation string          `json:"operation"`
	Prefix    string          `json:"prefix"`
	Language  envmgr.Language `json:"language"`
	// Tool is rattler, micromamba, mamba or conda; Path where it is.
	Tool string `json:"tool"`
	Path string `json:"path"`
	// Specs to install, each with the URL of its channel if it has one; Names of them,
	// or of what is uninstalled.
	Specs    []string `json:"specs,omitempty"`
	Names    []string `json:"names,omitempty"`
	Locked   []locked `json:"locked,omitempty"`
	Channels []string `json:"channels,omitempty"`
	Offline  bool     `json:"offline,omitempty"`
	// Kept are the conda specs of earlier changes, and PipSpecs those of the pip layer.
	Kept     []envmgr.Spec `json:"kept,omitempty"`
	PipSpecs []envmgr.Spec `json:"pip_specs,omitempty"`
	// CRANSpecs are those of the cran layer.
	CRANSpecs []envmgr.Spec `json:"cran_specs,omitempty"`
	// MovesR is like MovesPython. PreferredR is a version to try before others that the specs allow.
	MovesR     bool   `json:"moves_r,omitempty"`
	PreferredR string `json:"preferred_r,omitempty"`
	// CRANFollows is like PipFollows.
	CRANFollows bool `json:"cran_follows,omitempty"`
	// MovesPython is set if the change asks for a Python version or build.
	MovesPython bool `json:"moves_python,omitempty"`
	// PipFollows leaves the pip layer's check to a later step.
	PipFollows bool   `json:"pip_follows,omitempty"`
	Archives   string `json:"archives"`
	Downloads  string `json:"downloads"`
	Index      string `json:"index"`
	// NoScripts refuses packages that run code of their own when they are linked.
	NoScripts  bool `json:"no_scripts,omitempty"`
	SkipImport bool `json:"skip_import,omitempty"`
}

// locked is one package of a lock.
type locked struct {
	Name   string `json:"name"`
	URL    string `json:"url"`
	SHA256 string `json:"sha256"`
	MD5    string `json:"md5"`
}

// interpreters are the packages that a language needs.
var interpreters = map[envmgr.Language]string{envmgr.Python: "python", envmgr.R: "r-base"}

// Plan implements envmgr.Manager.
func (m *Manager) Plan(ctx context.Context, env envmgr.Environment, rev envmgr.Revision, parent *envmgr.Revision) ([]envmgr.Step, error) {
	c := rev.Change
	if rev.Operation == envmgr.OpShip {
		s, err := m.adopted(*c.Ship)
		return []envmgr.Step{s}, err
	}
	t, err := m.tool(ctx)
	if err != nil {
		return nil, err
	}
	p := plan{Operation: string(rev.Operation), Prefix: envmgr.PrefixDir, Language: env.Language, Tool: t.name, Path: cmp.Or(m.cfg.SandboxCommand, t.path), Channels: c.Sources.Channels,
		Offline: c.Sources.Offline, NoScripts: c.OnlyBinary, SkipImport: c.SkipImport, PipFollows: c.Pip != nil, CRANFollows: c.CRAN != nil, PreferredR: c.R}
	making, hosts := true, c.Sources.Hosts
	switch rev.Operation {
	case envmgr.OpCreate, envmgr.OpInstall:
		making = parent == nil || len(c.Packages) > 0
		if parent == nil {
			p.ask(t, created(env.Language, c))
		}
		p.ask(t, c.Packages)
	case envmgr.OpUninstall:
		p.Names, hosts = c.Packages, nil
	case envmgr.OpRebuild:
		if p.Locked, err = t.locked(*c.Lock, c.Sources.Channels); err != nil {
			return nil, err
		}
		p.SkipImport = true
	}
	p.keep(t, rev.Specs)
	var steps []envmgr.Step
	if making {
		s, err := m.step(p, "install", "make")
		if err != nil {
			return nil, err
		}
		s.WritesPrefix, s.KeepsIndex, s.Hosts = true, true, hosts
		steps = append(steps, s)
	}
	s, err := m.step(p, "check", "check")
	return append(steps, s), err
}

// created returns the interpreter specs of a new environment.
func created(l envmgr.Language, c envmgr.Change) []string {
	var specs []string
	if c.Python != "" {
		specs = append(specs, matchSpec{name: "python", version: c.Python + ".*"}.String())
	}
	if !slices.ContainsFunc(slices.Concat(specs, c.Packages), func(text string) bool {
		s, _ := parseSpec(text)
		return s.name == interpreters[l]
	}) {
		specs = append(specs, interpreters[l])
	}
	return specs
}

// located parses a spec and replaces its channel with the URL.
func (p *plan) located(t tool, text string) (matchSpec, error) {
	s, err := parseSpec(text)
	if s.channel != "" {
		s.channel = t.resolve(p.Channels, s.channel)
	}
	return s, err
}

// ask adds the checked specs of this change.
func (p *plan) ask(t tool, specs []string) {
	for _, text := range specs {
		if s, err := p.located(t, text); err == nil {
			p.Specs, p.Names = append(p.Specs, s.String()), append(p.Names, s.name)
			p.MovesPython = p.MovesPython || s.name == "python" && s.String() != s.name
			p.MovesR = p.MovesR || s.name == "r-base" && s.String() != s.name
		}
	}
}

// keep adds the specs of earlier changes.
func (p *plan) keep(t tool, specs []envmgr.Spec) {
	for _, spec := range specs {
		if spec.Manager == "pip" {
			p.PipSpecs = append(p.PipSpecs, spec)
		} else if spec.Manager == "cran" {
			p.CRANSpecs = append(p.CRANSpecs, spec)
		} else if s, err := p.located(t, spec.Text); err == nil && !slices.Contains(p.Names, s.name) {
			spec.Text = s.String()
			p.Kept = append(p.Kept, spec)
		}
	}
}

// files returns the driver and its plan.
func (p *plan) files() (map[string][]byte, error) {
	p.Archives, p.Downloads, p.Index = envmgr.ArchivesDir, envmgr.DownloadsDir, envmgr.IndexDir
	entries, err := modules.ReadDir(".")
	if err != nil {
		return nil, err
	}
	files := map[string][]byte{}
	for _, e := range entries {
		if files[e.Name()], err = modules.ReadFile(e.Name()); err != nil {
			return nil, err
		}
	}
	files["plan.json"], err = json.Marshal(p)
	return files, err
}

func (m *Manager) step(p plan, name, does string) (envmgr.Step, error) {
	p.Step = does
	files, err := p.files()
	if err != nil {
		return envmgr.Step{}, fmt.Errorf("plan of step %s: %w", name, err)
	}
	s := pydriver.Step(name, m.cfg.Python, files)
	s.Timeout = m.cfg.Timeout
	if p.Tool == "rattler" { // the library belongs to the host's Python
		s.Argv = []string{m.cfg.Python, "-I", envmgr.ScratchDir + "/driver.py"}
	} else if does == "make" && p.Operation != string(envmgr.OpUninstall) {
		s.Files["bootstrap"] = []byte(strings.Join(p.bootstrap(), "\n") + "\n")
	}
	return s, nil
}

// bootstrap is the command that installs a Python for the driver if there is none.
func (p *plan) bootstrap() []string {
	argv := []string{p.Path, "create", "python>=3.6", "--yes", "--quiet", "--copy", "--override-channels"}
	if p.Tool != "conda" {
		argv = append(argv, "--no-rc", "--no-env", "--root-prefix", envmgr.ScratchDir+"/root")
	}
	if p.Offline {
		argv = append(argv, "--offline")
	}
	for _, channel := range p.Channels {
		argv = append(argv, "--channel", channel)
	}
	return argv
}

// adopted looks at what came from another runner. Its digest says that it is whole;
// what is left to see is whether its interpreter runs here. Nothing of the host is
// used but a shell.
func (m *Manager) adopted(ship envmgr.Shipment) (envmgr.Step, error) {
	var records bytes.Buffer
	for _, p := range ship.Packages {
		if p.Manager == "conda" {
			fmt.Fprintf(&records, "%s-%s-%s.json\n", p.Name, p.Version, p.Build)
		}
	}
	result, err := json.Marshal(envmgr.StepResult{Packages: ship.Packages, Platform: &ship.Platform})
	if err != nil {
		return envmgr.Step{}, fmt.Errorf("plan of step check: %w", err)
	}
	return envmgr.Step{Name: "check", Argv: []string{"sh", envmgr.ScratchDir + "/shipped.sh"}, Timeout: m.cfg.Timeout,
		Files: map[string][]byte{"shipped.sh": shipped, "records": records.Bytes(), "shipped.json": result}, Env: map[string]string{"LC_ALL": "C.UTF-8"}}, nil
}

// subdirs are what conda calls the platforms that we run on.
var subdirs = map[string]string{"amd64": "linux-64", "arm64": "linux-aarch64"}

// fileName takes the last two elements of a package's URL apart.
func fileName(p envmgr.Package) (channel, subdir, file string) {
	rest, file, _ := cutLast(p.URL)
	channel, subdir, _ = cutLast(rest)
	return channel, subdir, file
}

func cutLast(path string) (before, last string, ok bool) {
	at := strings.LastIndexByte(path, '/')
	if at < 0 {
		return "", path, false
	}
	return path[:at], path[at+1:], true
}

// CheckLocked implements envmgr.Manager.
func (m *Manager) CheckLocked(field string, packages []envmgr.Package) error {
	for i, p := range packages {
		at := fmt.Sprintf("%s.packages[%d]", field, i)
		channel, subdir, file := fileName(p)
		stem := p.Name + "-" + p.Version + "-" + p.Build
		if !plainName.MatchString(p.Name) || !versionPattern.MatchString(p.Version) || !buildPattern.MatchString(p.Build) ||
			p.SHA256 != "" && !digestPattern.MatchString(p.SHA256) || p.MD5 != "" && !md5Pattern.MatchString(p.MD5) ||
			checkURL(p.URL) != nil || file != stem+".conda" && file != stem+".tar.bz2" {
			return envmgr.Refuse(envmgr.Invalid, at, "give a file that skerry env export wrote", "%.80q %.80q is not a package with its version, build, URL and digest", p.Name, p.Version)
		}
		if subdir != "noarch" && subdir != subdirs[runtime.GOARCH] {
			return envmgr.Refuse(envmgr.Incompatible, at, "use a runner of the kind that the lock was made on", "%s is for %.40q, and this runner is %s", p.Name, subdir, subdirs[runtime.GOARCH])
		}
		if _, name, _ := cutLast(channel); m.checkChannel(at, channel) != nil && m.checkChannel(at, name) != nil && !m.official(context.Background(), channel) {
			return m.notAllowed(at, channel)
		}
	}
	return nil
}

// locked says where each package of a lock is read: from the change's channel of the
// same name, as the digest decides and not the mirror, else from its own.
func (t tool) locked(l envmgr.Lock, channels []string) ([]locked, error) {
	var out []locked
	for _, layer := range l.Layers {
		if layer.Manager != "conda" {
			continue
		}
		for _, p := range layer.Packages {
			own, subdir, file := fileName(p)
			_, name, _ := cutLast(own)
			from := channelOf(channels, own)
			if from == "" {
				from = t.resolve(channels, name)
			}
			if from == "" {
				return nil, envmgr.Refuse(envmgr.NotAllowed, "channels", "name it in the call", "%s comes from the channel %s, which is not among those of this change", p.Name, own)
			}
			out = append(out, locked{Name: p.Name, URL: from + "/" + subdir + "/" + file, SHA256: p.SHA256, MD5: p.MD5})
		}
	}
	return out, nil
}
