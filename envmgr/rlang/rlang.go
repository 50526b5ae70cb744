// Package rlang manages R packages with the host's R, of CRAN, of Bioconductor and
// of local repositories of the same form.
package rlang

import (
	"bytes"
	"context"
	_ "embed" // driver.R
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"skerry.internal/envmgr"
	"skerry.internal/internal/base/lazyre"
)

//go:embed driver.R
var driver []byte

// Config is what an operator chooses.
type Config struct {
	// Interpreter is the host's R, where sandboxes see it.
	Interpreter string
	// Preset of Presets, or Official.
	Preset string
	// CRAN and Bioconductor are URLs that replace the preset's; "" : the preset's. A
	// file: URL is a directory that sandboxes see.
	CRAN, Bioconductor string
	// ExtraHosts may be reached besides, each "host:port".
	ExtraHosts []string
	// Offline: only file: URLs are used.
	Offline bool
	Timeout time.Duration
}

// Manager implements envmgr.Manager.
type Manager struct {
	cfg Config

	mu    sync.Mutex
	asked *site
}

// New makes a manager; it touches nothing.
func New(cfg Config) *Manager { return &Manager{cfg: cfg} }

// Name implements envmgr.Manager.
func (m *Manager) Name() string { return "cran" }

// Languages implements envmgr.Manager.
func (m *Manager) Languages() []envmgr.Language { return []envmgr.Language{envmgr.R} }

// Available implements envmgr.Manager.
func (m *Manager) Available(context.Context) error {
	info, err := os.Stat(m.cfg.Interpreter)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return fmt.Errorf("there is no R at %s: install r-base-core, or set environments.r", m.cfg.Interpreter)
	case err != nil:
		return err
	case info.IsDir() || info.Mode()&0o111 == 0:
		return fmt.Errorf("%s is not a program (environments.r)", m.cfg.Interpreter)
	}
	return nil
}

// R's rule for a package's name: two characters at least, ASCII letters, digits
// and dots, a letter first and no dot last.
var (
	namePattern    = lazyre.New(`^[A-Za-z][A-Za-z0-9.]{0,98}[A-Za-z0-9]$`)
	versionPattern = regexp.MustCompile(`^[0-9]+([.-][0-9]+){1,9}$`)
	digestPattern  = lazyre.New(`^[0-9a-f]{64}$`)
)

// Check implements envmgr.Manager.
func (m *Manager) Check(field string, packages []string, op envmgr.Operation) ([]string, error) {
	for i, p := range packages {
		if pin, ok := parsePin(p); ok && op != envmgr.OpUninstall {
			p = pin.Name
		}
		if !namePattern.MatchString(p) {
			return nil, envmgr.Refuse(envmgr.Invalid, fmt.Sprintf("%s[%d]", field, i), "give a name such as data.table, or NAME==VERSION to install one version", "%.80q is not a name of an R package", p)
		}
	}
	return packages, nil
}

// parsePin reads NAME==VERSION with an optional " --hash=sha256:DIGEST".
func parsePin(text string) (p envmgr.Package, ok bool) {
	text, p.SHA256, ok = strings.Cut(text, " --hash=sha256:")
	p.Name, p.Version, _ = strings.Cut(text, "==")
	return p, versionPattern.MatchString(p.Version) && (!ok || digestPattern.MatchString(p.SHA256))
}

// CheckLocked implements envmgr.Manager.
func (m *Manager) CheckLocked(field string, packages []envmgr.Package) error {
	for i, p := range packages {
		if !namePattern.MatchString(p.Name) || !versionPattern.MatchString(p.Version) || p.SHA256 != "" && !digestPattern.MatchString(p.SHA256) {
			return envmgr.Refuse(envmgr.Invalid, fmt.Sprintf("%s.packages[%d]", field, i), "give a file that skerry env export wrote", "%.80q %.80q is not a package with its version", p.Name, p.Version)
		}
	}
	return nil
}

// Plan implements envmgr.Manager.
func (m *Manager) Plan(_ context.Context, _ envmgr.Environment, rev envmgr.Revision, parent *envmgr.Revision) ([]envmgr.Step, error) {
	c := rev.Change
	p := plan{{"operation", string(rev.Operation)}, {"prefix", envmgr.PrefixDir}}
	packages, locked := wanted(c)
	hosts, making := c.Sources.Hosts, true
	switch rev.Operation {
	case envmgr.OpCreate:
		if making = parent == nil; len(packages) == 0 {
			hosts = nil
		}
	case envmgr.OpUninstall:
		hosts = nil
	case envmgr.OpRebuild:
		p[0].value = string(envmgr.OpInstall)
		p = append(p, pair{"fresh", "true"})
	case envmgr.OpInstall:
	default:
		making = false
	}
	var repos []string
	for _, name := range sortedKeys(c.Sources.Repositories) {
		repos = append(repos, name+"="+c.Sources.Repositories[name])
	}
	p = append(p, pair{"packages", strings.Join(packages, " ")}, pair{"locked", strings.Join(locked, " ")}, pair{"repositories", strings.Join(repos, " ")})
	p = append(p, pair{"held", strings.Join(held(rev.Specs), " ")})
	if c.SkipImport || c.Lock != nil {
		p = append(p, pair{"skip_import", "true"})
	}
	var steps []envmgr.Step
	if making {
		s := m.step("install", append(slices.Clone(p), pair{"step", "make"}))
		s.WritesPrefix, s.Hosts = true, hosts
		steps = append(steps, s)
	}
	return append(steps, m.step("check", append(slices.Clone(p), pair{"step", "check"}))), nil
}

// plan is what driver.R reads: R has no JSON of its own. No value has a line break.
type (
	plan []pair
	pair struct{ name, value string }
)

func (p plan) encode() []byte {
	var b bytes.Buffer
	for _, f := range p {
		if f.value != "" {
			fmt.Fprintf(&b, "%s: %s\n", f.name, f.value)
		}
	}
	return b.Bytes()
}

func (m *Manager) step(name string, p plan) envmgr.Step {
	library := envmgr.PrefixDir + "/lib/R/library"
	return envmgr.Step{Name: name, Timeout: m.cfg.Timeout,
		Argv:  []string{m.cfg.Interpreter, "--vanilla", "--no-echo", "-f", envmgr.ScratchDir + "/driver.R", "--args", envmgr.ScratchDir},
		Files: map[string][]byte{"driver.R": driver, "plan.dcf": p.encode()},
		Env: map[string]string{"LC_ALL": "C.UTF-8", "R_LIBS": library, "R_LIBS_SITE": library, "R_LIBS_USER": library,
			"TMPDIR": envmgr.ScratchDir, "BIOCONDUCTOR_ONLINE_VERSION_DIAGNOSIS": "FALSE"}}
}

// held returns NAME=VERSION of every pin so far. The check fails if one has moved.
func held(specs []envmgr.Spec) (out []string) {
	for _, s := range specs {
		if p, ok := parsePin(s.Text); ok {
			out = append(out, p.Name+"="+p.Version)
		}
	}
	return out
}

// wanted returns the names in a change, and NAME=VERSION[=DIGEST] of those it pins.
func wanted(c envmgr.Change) (names, locked []string) {
	var all []envmgr.Package
	for _, text := range c.Packages {
		p, _ := parsePin(text)
		all = append(all, p)
	}
	if c.Lock != nil {
		for _, layer := range c.Lock.Layers {
			if layer.Manager == "cran" {
				all = append(all, layer.Packages...)
			}
		}
	}
	for _, p := range all {
		if names = append(names, p.Name); p.Version != "" {
			locked = append(locked, strings.TrimSuffix(p.Name+"="+p.Version+"="+p.SHA256, "="))
		}
	}
	return names, locked
}
