// Package rlang manages R packages of CRAN, of Bioconductor and of local repositories
// of the same form. It uses the host's R, or that of a conda environment.
//
// If the indexes have several versions of a package, the highest one that this R can install is
// chosen, unless a version is pinned. A repository that cannot be read is skipped, as in
// install.packages. If a package is then missing, the error names that repository.
package rlang

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"sync"
	"time"

	"skerry.internal/envmgr"
	"skerry.internal/internal/base/lazyre"
)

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
