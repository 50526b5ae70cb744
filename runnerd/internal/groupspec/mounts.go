package groupspec

import (
	"fmt"
	"path"
	"path/filepath"
	"strings"

	"skerry.internal/internal/instancerecord"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Kind says whose a mounted volume is.
type Kind int

// A mount has a group's scratch volume, an agent's named volume, or a part of a runner's volume.
const (
	OfGroup Kind = iota
	Named
	Part
)

func appendMounts(mounts []Scratch, spec *skerryv1.InstanceSpec) ([]Scratch, error) {
	if err := instancerecord.CheckMountCount(spec); err != nil {
		return nil, err
	}
	if len(spec.Mounts) > 0 && spec.Image == "" {
		return nil, NeedsImage("spec.mounts")
	}
	for i, m := range spec.Mounts {
		s, err := mountOf(fmt.Sprintf("spec.mounts[%d]", i), m)
		if err == nil {
			err = s.checkPath(s.Field+".path", spec, mounts)
		}
		if err != nil {
			return nil, err
		}
		mounts = append(mounts, s)
	}
	return mounts, nil
}

func mountOf(field string, m *skerryv1.InstanceMount) (Scratch, error) {
	s := Scratch{Path: path.Clean(m.Path), ReadOnly: m.ReadOnly, Field: field}
	switch {
	case !path.IsAbs(m.Path) || !isPath(m.Path):
		return s, problem.Invalid(field+".path", fmt.Sprintf("use an absolute path of at most %d bytes", maxPath), "%.200q is not a mount point", m.Path)
	case (m.NamedVolume == "") == (m.Volume == ""):
		return s, problem.Invalid(field, "set exactly one of them", "has both or neither of namedVolume and volume")
	case m.NamedVolume != "" && m.Subpath != "":
		return s, problem.Invalid(field+".subpath", "leave it out to mount all of it", "does not apply to a named volume")
	case m.NamedVolume != "":
		s.Kind, s.Volume = Named, m.NamedVolume
		return s, checkName(field+".namedVolume", m.NamedVolume, maxName)
	}
	s.Kind, s.Volume, s.Subpath = Part, m.Volume, path.Clean(m.Subpath)
	if !filepath.IsLocal(s.Subpath) || !isPath(m.Subpath) {
		return s, problem.Invalid(field+".subpath", fmt.Sprintf("use a relative path of at most %d bytes, without ..", maxPath), "%.200q is not a path in the volume", m.Subpath)
	}
	return s, nil
}

func isPath(name string) bool { return len(name) <= maxPath && !strings.ContainsRune(name, 0) }
