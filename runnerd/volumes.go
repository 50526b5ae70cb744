package runnerd

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"skerry.internal/config"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/sandbox"
)

// Volume is a host directory that commands can request; see docs/guides/volumes.md#set-up-volumes-admins.
type Volume struct {
	// Absolute path of the directory on the host.
	Path string `yaml:"path"`
	// Let commands write to it, as far as its permissions allow.
	Writable bool `yaml:"writable"`
	// Projects whose agents may mount it. "*" means all.
	Projects []string `yaml:"projects"`
	// Text that agents see when they list volumes.
	Description string `yaml:"description"`
	// Any text that names the storage behind a shared directory, such as nfs1:/datasets. Runners with the same text declare that they have the
	// same files, so commands with the volume may visit them. Empty keeps such commands on their workspace's runner.
	SharedID string `yaml:"shared_id"`
}

const nameRemedy = "use 1 to 63 of a-z 0-9 . _ -, starting with a letter or digit"

func (c Config) validateVolumes() error {
	for _, name := range slices.Sorted(maps.Keys(c.Volumes)) {
		if err := c.Volumes[name].validate(name); err != nil {
			return err
		}
		if err := c.validateVolumePlace(name); err != nil {
			return err
		}
	}
	return nil
}

func (v Volume) validate(name string) error {
	field := "volumes." + name
	switch {
	case !namePattern.MatchString(name):
		return &config.FieldError{Field: field, Problem: "is not a volume name", Remedy: nameRemedy}
	case !filepath.IsAbs(v.Path):
		return &config.FieldError{Field: field + ".path", Problem: "is not an absolute path", Remedy: "name a host directory such as /mnt/datasets"}
	case len(v.Projects) == 0:
		return &config.FieldError{Field: field + ".projects", Problem: "is empty", Remedy: `list the projects that may use it, or ["*"] for all`}
	}
	for _, project := range v.Projects {
		if project != skerryv1.AllProjects && !namePattern.MatchString(project) {
			return &config.FieldError{Field: field + ".projects", Problem: fmt.Sprintf("has %q, which is not a project name", project), Remedy: nameRemedy}
		}
	}
	return nil
}

// validateVolumePlace refuses a volume that would expose the runner's data, or let
// an agent replace the source of another mount with a link.
func (c Config) validateVolumePlace(name string) error {
	v, field := c.Volumes[name], "volumes."+name+".path"
	if overlap(resolved(v.Path), resolved(c.DataDir)) || reachedThrough(c.DataDir, v.Path) {
		return &config.FieldError{Field: field, Problem: "overlaps data_dir, which holds all agents' files", Remedy: "choose a separate directory"}
	}
	sources := c.Sandbox.readOnly()
	for _, shown := range sources {
		if target := filepath.Join(sandbox.DataDir, name); overlap(shown, target) {
			return &config.FieldError{Field: "volumes." + name, Problem: fmt.Sprintf("is mounted at %s, which overlaps %s in sandbox.read_only", target, shown), Remedy: "replace that entry with volumes"}
		}
	}
	for _, other := range c.Volumes {
		sources = append(sources, other.Path)
	}
	for _, source := range sources {
		if v.Writable && reachedThrough(source, v.Path) {
			return &config.FieldError{Field: field, Problem: fmt.Sprintf("is writable and contains %s, which is also mounted; an agent could replace it with a link", source), Remedy: "use directories that are not nested"}
		}
	}
	return nil
}

// resolved follows the symlinks in the part of path that exists.
func resolved(path string) string {
	path = filepath.Clean(path)
	if target, err := filepath.EvalSymlinks(path); err == nil {
		return target
	}
	if parent := filepath.Dir(path); parent != path {
		return filepath.Join(resolved(parent), filepath.Base(path))
	}
	return path
}

func within(path, dir string) bool {
	return strings.HasPrefix(path+"/", strings.TrimSuffix(dir, "/")+"/")
}

func overlap(a, b string) bool { return within(a, b) || within(b, a) }

// reachedThrough reports whether path, or what it links to, has a parent in dir.
func reachedThrough(path, dir string) bool {
	dir = resolved(dir)
	for at := filepath.Clean(path); at != filepath.Dir(at); at = filepath.Dir(at) {
		if within(resolved(filepath.Dir(at)), dir) {
			return true
		}
	}
	return within(filepath.Dir(resolved(path)), dir)
}

// volumeList returns the volumes, sorted by name.
func (c Config) volumeList() []*skerryv1.Volume {
	var list []*skerryv1.Volume
	for _, name := range slices.Sorted(maps.Keys(c.Volumes)) {
		v := c.Volumes[name]
		list = append(list, &skerryv1.Volume{Name: name, Path: filepath.Clean(v.Path), Writable: v.Writable, Projects: v.Projects, Description: v.Description})
	}
	return list
}
