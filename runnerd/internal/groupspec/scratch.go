package groupspec

import (
	"crypto/sha256"
	"fmt"
	"path"
	"strings"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/sandbox"
)

const (
	scratchField        = "spec.scratch"
	maxScratch, maxPath = 32, 1024
)

// Scratch is one mount of a scratch volume.
type Scratch struct {
	// Volume is a file name that identifies the volume in its group.
	Volume   string
	Path     string
	ReadOnly bool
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
		if dir := reserved(spec, s.Path); dir != "" {
			return nil, problem.Invalid(scratchField, "use another path, such as /shared", "%.200q conflicts with the instance's %s", s.Path, dir)
		}
		for _, other := range mounts {
			if s.excludes(other) || other.excludes(s) {
				return nil, problem.Invalid(scratchField, "use different paths, and none inside a read-only volume", "%.200q overlaps %.200q", s.Path, other.Path)
			}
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

func (s Scratch) excludes(other Scratch) bool {
	return s.Path == other.Path || s.ReadOnly && within(other.Path, s.Path)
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
