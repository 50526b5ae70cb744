package rlang

import (
	"bytes"
	"context"
	_ "embed" // the driver
	"fmt"
	"slices"
	"strings"

	"skerry.internal/envmgr"
	"skerry.internal/envmgr/internal/bioconductor"
	"skerry.internal/internal/format/depfile"
)

var (
	//go:embed driver.R
	driver []byte
	//go:embed repositories.R
	repositories []byte
)

// Plan implements envmgr.Manager.
func (m *Manager) Plan(_ context.Context, env envmgr.Environment, rev envmgr.Revision, parent *envmgr.Revision) ([]envmgr.Step, error) {
	c, layered := rev.Change, env.Manager == "conda"
	p := plan{{"operation", string(rev.Operation)}, {"prefix", envmgr.PrefixDir}, {"r", c.R}}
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
	sources, err := sourceFields(rev, parent)
	if err != nil {
		return nil, err
	}
	p = append(p, pair{"packages", strings.Join(packages, " ")}, pair{"locked", strings.Join(locked, " ")}, pair{"held", strings.Join(held(rev.Specs), " ")})
	p = append(p, sources...)
	if c.SkipImport || c.Lock != nil {
		p = append(p, pair{"skip_import", "true"})
	}
	var steps []envmgr.Step
	if making {
		s := m.step("install", layered, append(slices.Clone(p), pair{"step", "make"}))
		s.WritesPrefix, s.Hosts = true, hosts
		steps = append(steps, s)
	}
	return append(steps, m.step("check", layered, append(slices.Clone(p), pair{"step", "check"}))), nil
}

// sourceFields returns the repositories of a change. The first Bioconductor release is
// the environment's; without one, the driver takes that of its R.
func sourceFields(rev envmgr.Revision, parent *envmgr.Revision) (plan, error) {
	c := rev.Change
	var repos, releases []string
	for _, name := range sortedKeys(c.Sources.Repositories) {
		repos = append(repos, name+"="+c.Sources.Repositories[name])
	}
	add := func(release string) {
		if bioconductor.IsRelease(release) && !slices.Contains(releases, release) {
			releases = append(releases, release)
		}
	}
	if declared := rev.Declared[depfile.BioconductorVariable]; declared != "" {
		if add(declared); len(releases) == 0 {
			return nil, envmgr.Refuse(envmgr.Invalid, "variables", "set it to a number such as 3.19", "%s is %.20q, which is not a release of Bioconductor", depfile.BioconductorVariable, declared)
		}
	}
	if parent != nil && len(releases) == 0 {
		for _, p := range parent.Packages {
			add(bioconductor.ReleaseOf(p.Source))
		}
	}
	for _, release := range c.BioconductorReleases {
		add(release)
	}
	p := plan{{"repositories", strings.Join(repos, " ")}, {"bioconductor", c.Sources.Bioconductor}, {"releases", strings.Join(releases, " ")}}
	if c.Bioconductor {
		p = append(p, pair{"asks_bioconductor", "true"})
	}
	return p, nil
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

// condaR starts the environment's R, where its compilers are the first in PATH.
const condaR = `if [ ! -x "$CONDA_PREFIX/bin/R" ]; then
	echo '{"problems": [{"detail": "the environment has no R", "remedy": "install r-base with manager conda first"}]}' >` + envmgr.ScratchDir + "/" + envmgr.ResultFile + `
	exit
fi
PATH=$CONDA_PREFIX/bin:$PATH exec R "$@"`

// step runs the driver. Above conda, packages go into a library of their own, so that
// conda's files stay as they are.
func (m *Manager) step(name string, layered bool, p plan) envmgr.Step {
	argv, library := []string{m.cfg.Interpreter}, envmgr.PrefixDir+"/lib/R/library"
	env := map[string]string{"LC_ALL": "C.UTF-8", "TMPDIR": envmgr.ScratchDir, "BIOCONDUCTOR_ONLINE_VERSION_DIAGNOSIS": "FALSE"}
	files := map[string][]byte{"driver.R": driver, "repositories.R": repositories}
	if layered {
		argv, library = []string{"sh", envmgr.ScratchDir + "/start.sh"}, envmgr.PrefixDir+"/lib/R/site-library"
		env["CONDA_PREFIX"], files["start.sh"], p = envmgr.PrefixDir, []byte(condaR), append(p, pair{"layered", "true"})
	}
	env["R_LIBS"], env["R_LIBS_SITE"], env["R_LIBS_USER"] = library, library, library
	files["plan.dcf"] = append(p, pair{"library", library}).encode()
	// -s is --no-echo, which R 3 calls --slave.
	return envmgr.Step{Name: name, Timeout: m.cfg.Timeout, Files: files, Env: env,
		Argv: append(argv, "--vanilla", "-s", "-f", envmgr.ScratchDir+"/driver.R", "--args", envmgr.ScratchDir)}
}

// held returns NAME=VERSION of every pin so far. The check fails if one has moved.
func held(specs []envmgr.Spec) (out []string) {
	for _, s := range specs {
		if p, ok := parsePin(s.Text); ok && s.Manager == "cran" {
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
