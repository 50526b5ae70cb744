// Package pip manages Python packages with pip, or with uv, in environments
// that venv made of the host's interpreter, and above conda's packages.
//
// Downloaded wheels and sdists enter the runner's archive cache, from which locked or hashed packages
// are installed without contacting the index. An sdist is still built each time, and git repositories
// and build dependencies are downloaded each time. uv has no --prefer-binary, so pip runs a change
// that has this option.
//
// Exports put a package's options, such as --no-build-isolation, in a comment, because pip does not
// accept them in a requirements file.
package pip

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"time"

	"skerry.internal/envmgr"
	"skerry.internal/internal/linux/hostprobe"
)

// Config is what an operator chooses.
type Config struct {
	// Interpreter is the host's Python with the modules venv and pip, at a path that
	// sandboxes see.
	Interpreter string
	// UV is the program uv; "": pip itself does it.
	UV string
	// SandboxUV is the path of UV in a step, if that differs.
	SandboxUV string
	// Preset of Presets, or Official.
	Preset string
	// AllowIndexes are further indexes that agents may name; "*": any by https.
	AllowIndexes []string
	// GitHosts may be named in git URLs; see GitOrigin.
	GitHosts []string
	// ExtraHosts may be reached beside those of the index, each "host:port".
	ExtraHosts []string
	// FindLinks are directories with wheels that sandboxes see. Offline: nothing else
	// is used.
	FindLinks []string
	Offline   bool
	// Timeout of one step.
	Timeout time.Duration
}

// Manager implements envmgr.Manager.
type Manager struct {
	cfg Config

	mu    sync.Mutex
	asked *siteConfig
}

// New makes a manager; it touches nothing.
func New(cfg Config) *Manager { return &Manager{cfg: cfg} }

// Name implements envmgr.Manager.
func (m *Manager) Name() string {
	if m.cfg.UV != "" {
		return "uv"
	}
	return "pip"
}

// Languages implements envmgr.Manager.
func (m *Manager) Languages() []envmgr.Language { return []envmgr.Language{envmgr.Python} }

// Available implements envmgr.Manager.
func (m *Manager) Available(ctx context.Context) error {
	if m.cfg.UV != "" {
		if info, err := os.Stat(m.cfg.UV); err != nil || info.IsDir() || info.Mode()&0o111 == 0 {
			return fmt.Errorf("%s is not a program (environments.uv)", m.cfg.UV)
		}
	}
	site, err := m.site(ctx)
	if err == nil && site.OldPip != "" && m.cfg.UV == "" {
		return fmt.Errorf("the host has pip %s, but 21.3 or newer is needed; use manager conda, or upgrade the pip of environments.python", site.OldPip)
	}
	return err
}

// Check implements envmgr.Manager.
func (m *Manager) Check(field string, packages []string, op envmgr.Operation) ([]string, error) {
	check := m.checkEntry
	if op == envmgr.OpUninstall {
		check = Name
	}
	out := make([]string, 0, len(packages))
	for i, p := range packages {
		normal, err := check(fmt.Sprintf("%s[%d]", field, i), p)
		if err != nil {
			return nil, err
		}
		out = append(out, normal)
	}
	return out, nil
}

// CheckLocked implements envmgr.Manager.
func (m *Manager) CheckLocked(field string, packages []envmgr.Package) error {
	for i, p := range packages {
		at := fmt.Sprintf("%s.packages[%d]", field, i)
		if !plainName.MatchString(p.Name) || !versionPattern.MatchString(p.Version) || p.SHA256 != "" && !digestPattern.MatchString(p.SHA256) {
			return envmgr.Refuse(envmgr.Invalid, at, "give a file that skerry env export wrote", "%.80q %.80q is not a package with its version", p.Name, p.Version)
		}
		if p.Source == gitSource {
			if err := m.checkLockedGit(at, p); err != nil {
				return err
			}
		}
		if p.Source == urlSource || p.Options != "" {
			if err := m.checkLockedEntry(at, p); err != nil {
				return err
			}
		}
		if p.Source == "workspace" {
			return envmgr.Refuse(envmgr.Invalid, at, "remove it from the lock and install it afterwards, or ship the environment", "%.80q came from a workspace, which a lock does not have", p.Name)
		}
	}
	return nil
}

const maxCertificates = 4 << 20

// certificates are those that the site's pip trusts; nil: its own.
func (m *Manager) certificates(ctx context.Context) ([]byte, error) {
	site, err := m.site(ctx)
	if hostprobe.Inconclusive(err) {
		return nil, err
	}
	if err != nil { // no pip on the host; conda's would not know the site's CAs
		for _, bundle := range []string{"/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem"} {
			if b, err := os.ReadFile(bundle); err == nil {
				return b, nil
			}
		}
	}
	if site.Cert == "" {
		return nil, nil
	}
	b, err := os.ReadFile(filepath.Clean(site.Cert))
	if err != nil || len(b) > maxCertificates {
		return nil, envmgr.Refuse(envmgr.NoManager, "", "ask the runner's admin: the host's configuration of pip names it as cert", "the file of certificates can't be read")
	}
	return b, nil
}

// wheelName is PEP 427's form of a file name.
var wheelName = regexp.MustCompile(`^[A-Za-z0-9_.]+-[A-Za-z0-9_.!+]+(-[0-9][A-Za-z0-9_.]*)?-[A-Za-z0-9_.]+-[A-Za-z0-9_.]+-[A-Za-z0-9_.]+\.whl$`)

// IsWheel tells whether an entry of packages is a file of the workspace.
func IsWheel(entry string) bool {
	return strings.HasPrefix(entry, "./") && strings.HasSuffix(entry, ".whl")
}

// CheckWheel checks a wheel's file name, which pip reads name and version from.
func CheckWheel(field, name string) error {
	if !wheelName.MatchString(name) || len(name) > 255 {
		return envmgr.Refuse(envmgr.Invalid, field, "keep the name that the wheel was built with", "%.80q is not a wheel file name", name)
	}
	return nil
}
