package groupspec

import (
	"crypto/sha256"
	"fmt"
	"path"
	"strings"

	"skerry.internal/internal/linux/tmpfs"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/sandbox"
)

const (
	scratchField        = "spec.scratch"
	maxScratch, maxPath = 32, 1024
)

// Scratch is one mount of a volume.
type Scratch struct {
	// Volume is a file name that identifies the volume among those of its kind.
	Volume   string
	Path     string
	ReadOnly bool
	Kind     Kind
	// Field names an entry of spec.mounts. Subpath is always set for a Part and an image.
	Field, Subpath string
	HostPath       string
	Image          string
	NoCopy         bool
	// Tmpfs is nil for the Virtual mount of /dev/null.
	Tmpfs *tmpfs.Options
}

func parseScratch(spec *skerryv1.InstanceSpec) (mounts []Scratch, _ error) {
	switch {
	case len(spec.Scratch) == 0:
		return nil, nil
	case len(spec.Scratch) > maxScratch:
		return nil, problem.Limit(scratchField, fmt.Sprintf("%d volumes", maxScratch), "use fewer")
	case spec.Group == "":
		return nil, problem.Invalid(scratchField, "set a group too", "scratch volumes belong to a group")
	case spec.Image == "":
		return nil, NeedsImage(scratchField)
	}
	for _, text := range spec.Scratch {
		s, err := parseMount(text)
		if err != nil {
			return nil, err
		}
		if err := s.checkPath(scratchField, spec, mounts); err != nil {
			return nil, err
		}
		mounts = append(mounts, s)
	}
	return mounts, nil
}

func parseMount(text string) (Scratch, error) {
	rest, readOnly := strings.CutSuffix(text, ":ro")
	if !readOnly {
		rest = strings.TrimSuffix(rest, ":rw")
	}
	name, dir, named := strings.Cut(rest, ":")
	if !named {
		dir = rest
	}
	if !path.IsAbs(dir) || len(dir) > maxPath || strings.ContainsAny(dir, ":\x00") {
		return Scratch{}, problem.Invalid(scratchField, fmt.Sprintf("use PATH, NAME:PATH or NAME:PATH:ro, with an absolute path of at most %d bytes", maxPath), "%.200q is not a mount", text)
	}
	s := Scratch{Volume: name, Path: path.Clean(dir), ReadOnly: readOnly}
	if named {
		return s, checkName(scratchField, name, maxName)
	}
	s.Volume = fmt.Sprintf("@%.16x", sha256.Sum256([]byte(s.Path)))
	return s, nil
}

func (s Scratch) checkPath(field string, spec *skerryv1.InstanceSpec, earlier []Scratch) error {
	if dir := reserved(spec, s.Path); dir != "" {
		return problem.Invalid(field, "use another path, such as /shared", "%.200q conflicts with the instance's %s", s.Path, dir)
	}
	for _, other := range earlier {
		if s.excludes(other) || other.excludes(s) {
			return problem.Invalid(field, "use different paths, and none inside a read-only volume", "%.200q overlaps %.200q", s.Path, other.Path)
		}
	}
	return nil
}

// excludes allows a mount in a read-only volume that may have the mount point already.
func (s Scratch) excludes(other Scratch) bool {
	return s.Path == other.Path || s.ReadOnly && s.Kind == OfGroup && within(other.Path, s.Path)
}

// reserved returns the directory that prevents a mount at name, or "". The sandbox checks again
// after it has followed the image's links.
func reserved(spec *skerryv1.InstanceSpec, name string) string {
	if name == "/" || name == "/etc" {
		return name
	}
	for dir, mounted := range map[string]bool{"/proc": true, "/sys": true, "/dev": true, path.Dir(sandbox.InitPath): true,
		sandbox.WorkspaceDir: spec.Workspace, sandbox.DataDir: len(spec.Volumes) > 0, sandbox.EnvDir: spec.EnvironmentId != ""} {
		if mounted && within(name, dir) {
			return dir
		}
	}
	return ""
}

func within(name, dir string) bool { return strings.HasPrefix(name+"/", dir+"/") }
