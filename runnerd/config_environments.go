package runnerd

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"skerry.internal/config"
	"skerry.internal/envmgr/conda"
	"skerry.internal/envmgr/pip"
	"skerry.internal/envmgr/rlang"
	"skerry.internal/sandbox/egress"
)

// Environments says how environments of Python and R packages are kept.
type Environments struct {
	// Let agents create Python and R environments.
	Enabled bool `yaml:"enabled"`
	// Interpreter for new environments. It needs the venv and pip modules and must be visible in sandboxes.
	Python string `yaml:"python"`
	// Path of uv, which must be visible in sandboxes. If empty, PATH and ~/.local/bin are searched.
	UV string `yaml:"uv"`
	// Path of R, which must be visible in sandboxes. Without it, R environments are refused.
	R string `yaml:"r"`
	// CRAN repository instead of the preset's: an https or http URL, or a file URL below sandbox.read_only.
	CRAN string `yaml:"cran"`
	// Bioconductor repository instead of the preset's, in the same form as cran.
	Bioconductor string `yaml:"bioconductor"`
	// Path of micromamba, mamba or conda, below /usr or sandbox.read_only. If this and rattler are empty, PATH is searched, and ~/.local/bin for micromamba.
	Conda string `yaml:"conda"`
	// Directory where py-rattler is installed, below /usr or sandbox.read_only. It needs python.
	Rattler string `yaml:"rattler"`
	// Conda channels (names or URLs) allowed besides conda-forge. A file URL must be below sandbox.read_only.
	AllowChannels []string `yaml:"allow_channels"`
	// Package mirrors: official (as the host's tools are configured), tuna, ustc or huawei.
	Preset string `yaml:"preset"`
	// Install packages only from directories on the host.
	Offline bool `yaml:"offline"`
	// Python package indexes allowed besides those of the presets.
	AllowIndexes []string `yaml:"allow_indexes"`
	// Hosts that pip and uv may install git URLs from, as host or host:port. Write http://host for one without TLS.
	AllowGitHosts []string `yaml:"allow_git_hosts"`
	// Additional host:port pairs that installs may reach, for indexes that serve their files from another host.
	ExtraHosts []string `yaml:"extra_hosts"`
	// Directories of wheels, below sandbox.read_only.
	FindLinks []string `yaml:"find_links"`
	// Any text that names the host's package sources: its directories, the servers on it, its proxy, and the mirrors that its pip, conda and R are configured with. Runners with the same text declare that theirs are interchangeable, so an environment may change on either during a visit.
	SharedID string `yaml:"shared_id"`
	// Time limit for each step of an environment change.
	Timeout config.Duration `yaml:"timeout"`
	// Maximum number of environments per agent.
	PerAgent int `yaml:"per_agent"`
	// Maximum number of queued changes per environment.
	Queue int `yaml:"queue"`
	// Disk space for writable copies of recently changed environments, which speed up their next change. The newest is always kept. 0 disables them.
	BuildCache config.Bytes `yaml:"build_cache"`
	// Disk space for downloaded package archives, which all agents reuse. 0 disables the cache.
	ArchiveCache config.Bytes `yaml:"archive_cache"`
	// Revisions to keep per environment, besides the head and pinned ones.
	KeepRevisions int               `yaml:"keep_revisions"`
	Limits        EnvironmentLimits `yaml:"limits"`
}

// EnvironmentLimits bound a change of an environment; 0: no limit.
type EnvironmentLimits struct {
	// CPU quota of an environment change. 0 means unlimited.
	CPUs float64 `yaml:"cpus"`
	// Memory limit of an environment change. 0 means unlimited.
	Memory config.Bytes `yaml:"memory"`
	// Maximum size of an environment, including temporary files during a change. 0 means unlimited.
	Bytes config.Bytes `yaml:"bytes"`
	// Maximum number of files and directories, counted likewise. 0 means unlimited.
	Entries uint64 `yaml:"entries"`
}

func defaultEnvironments() Environments {
	return Environments{Enabled: true, Python: "/usr/bin/python3", R: "/usr/bin/R", Preset: pip.Official, AllowChannels: []string{}, AllowIndexes: []string{}, AllowGitHosts: []string{}, ExtraHosts: []string{}, FindLinks: []string{},
		Timeout: config.Duration(2 * 60 * 60 * 1e9), PerAgent: 64, Queue: 8, BuildCache: 10 << 30, ArchiveCache: 10 << 30, KeepRevisions: 20, Limits: EnvironmentLimits{Bytes: 100 << 30, Entries: 5_000_000}}
}

func (e Environments) validate(sandbox Sandbox) error {
	if e.Preset != pip.Official && pip.Presets[e.Preset] == "" {
		return &config.FieldError{Field: "environments.preset", Problem: fmt.Sprintf("%q is not a preset", e.Preset), Remedy: "use official, tuna, ustc or huawei"}
	}
	for field, program := range map[string]string{"python": e.Python, "uv": e.UV, "r": e.R, "conda": e.Conda, "rattler": e.Rattler} {
		if program != "" && !filepath.IsAbs(program) {
			return &config.FieldError{Field: "environments." + field, Problem: "is not an absolute path", Remedy: "give the program's path, such as /usr/bin/python3"}
		}
	}
	if err := cmp.Or(e.validateConda(sandbox), e.validateGitHosts()); err != nil {
		return err
	}
	for field, repository := range map[string]string{"cran": e.CRAN, "bioconductor": e.Bioconductor} {
		if err := rlang.CheckRepository(repository); err != nil {
			return &config.FieldError{Field: "environments." + field, Problem: err.Error(), Remedy: "give one such as https://cran.example or file:///srv/cran"}
		}
	}
	for i, host := range e.ExtraHosts {
		if _, err := egress.ParseRule(host); err != nil {
			return &config.FieldError{Field: fmt.Sprintf("environments.extra_hosts[%d]", i), Problem: err.Error(), Remedy: "use a form such as files.example:443"}
		}
	}
	for i, dir := range e.FindLinks {
		if !filepath.IsAbs(dir) || !sandbox.shows(dir) {
			return &config.FieldError{Field: fmt.Sprintf("environments.find_links[%d]", i), Problem: "is not an absolute path that sandboxes see", Remedy: "add it to sandbox.read_only"}
		}
	}
	if e.PerAgent < 1 || e.Queue < 0 || e.KeepRevisions < 0 || e.Timeout <= 0 {
		return &config.FieldError{Field: "environments.per_agent", Problem: "per_agent must be 1 at least, timeout more than 0, queue and keep_revisions not negative", Remedy: "use the defaults"}
	}
	if c := e.Limits.CPUs; c != 0 && !(c >= leastCPUs && c <= mostCPUs) || e.Limits.Memory != 0 && e.Limits.Memory < leastMemory {
		return &config.FieldError{Field: "environments.limits", Problem: "cpus or memory is out of range", Remedy: "use 0 for no limit"}
	}
	return nil
}

func (e Environments) validateGitHosts() error {
	for i, entry := range e.AllowGitHosts {
		origin, err := pip.GitOrigin(entry)
		if err == nil {
			_, host, _ := strings.Cut(origin, "://")
			_, err = egress.ParseRule(host)
		}
		if err != nil {
			return &config.FieldError{Field: fmt.Sprintf("environments.allow_git_hosts[%d]", i), Problem: err.Error(), Remedy: "use a form such as git.example or git.example:8443"}
		}
	}
	return nil
}

func (e Environments) validateConda(sandbox Sandbox) error {
	if err := conda.CheckChannels(e.AllowChannels); err != nil {
		return &config.FieldError{Field: "environments.allow_channels", Problem: err.Error(), Remedy: "give names such as bioconda, https URLs, or file URLs"}
	}
	for i, channel := range e.AllowChannels {
		if dir, local := strings.CutPrefix(channel, "file://"); local && !sandbox.shows(dir) {
			return &config.FieldError{Field: fmt.Sprintf("environments.allow_channels[%d]", i), Problem: "is not a directory that sandboxes see", Remedy: "add it to sandbox.read_only"}
		}
	}
	switch {
	case e.Conda != "" && e.Rattler != "":
		return &config.FieldError{Field: "environments.rattler", Problem: "is set beside environments.conda", Remedy: "leave one out"}
	case e.Rattler != "" && !sandbox.shows(e.Rattler) && !strings.HasPrefix(e.Rattler, "/usr/"):
		return &config.FieldError{Field: "environments.rattler", Problem: "is not a directory that sandboxes see", Remedy: "add it to sandbox.read_only"}
	}
	return nil
}

// shows tells whether a path lies in what sandboxes see beside the system's.
func (s Sandbox) shows(path string) bool {
	return slices.ContainsFunc(s.readOnly(), func(p string) bool { return path == p || strings.HasPrefix(path, p+"/") })
}
