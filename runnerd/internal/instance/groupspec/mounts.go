package groupspec

import (
	"fmt"
	"path"
	"path/filepath"
	"strings"

	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/internal/linux/tmpfs"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Kind says whose a mounted volume is.
type Kind int

// A mount has a group's scratch volume, an agent's named volume, a part of a runner's volume, no source on a disk, a path of the host, or an image.
const (
	OfGroup Kind = iota
	Named
	Part
	Virtual
	OfHost
	OfImage
)

// CopyPrefix starts the name of a volume with a copy of a client's files. No other name can have it.
const CopyPrefix = "@copy-"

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
	case countSources(m) != 1:
		return s, problem.Invalid(field, "set exactly one of them", "has several or none of namedVolume, volume, hostPath, image, tmpfs and nullDevice")
	case m.Subpath != "" && m.NamedVolume+m.Volume+m.Image == "":
		return s, problem.Invalid(field+".subpath", "leave it out", "applies only to a volume or an image")
	case !filepath.IsLocal(path.Clean(m.Subpath)) || !isPath(m.Subpath):
		return s, problem.Invalid(field+".subpath", fmt.Sprintf("use a relative path of at most %d bytes, without ..", maxPath), "%.200q is not a path in the volume or image", m.Subpath)
	case m.Copy && m.NamedVolume == "":
		return s, problem.Invalid(field+".copy", "leave it out", "applies only to a named volume")
	case m.TmpfsOptions != "" && !m.Tmpfs:
		return s, problem.Invalid(field+".tmpfsOptions", "leave it out", "applies only to a tmpfs")
	}
	err := s.setSource(m)
	return s, err
}

func countSources(m *skerryv1.InstanceMount) (n int) {
	for _, set := range []bool{m.NamedVolume != "", m.Volume != "", m.HostPath != "", m.Image != "", m.Tmpfs, m.NullDevice} {
		if set {
			n++
		}
	}
	return n
}

func (s *Scratch) setSource(m *skerryv1.InstanceMount) error {
	switch {
	case m.NamedVolume != "":
		s.Kind, s.Volume, s.NoCopy = Named, m.NamedVolume, m.NoCopy
		if m.Copy {
			s.Volume, s.NoCopy = CopyPrefix+m.NamedVolume, true
		}
		if m.Subpath != "" {
			s.Subpath = path.Clean(m.Subpath)
		}
		return checkName(s.Field+".namedVolume", m.NamedVolume, maxName)
	case m.Tmpfs:
		options, err := tmpfs.Parse(m.TmpfsOptions)
		if err != nil {
			return problem.Invalid(s.Field+".tmpfsOptions", "use size, mode, uid, gid, nr_inodes, exec or ro, such as size=64m,mode=700", "%v", err)
		}
		s.Kind, s.Tmpfs, s.ReadOnly = Virtual, &options, s.ReadOnly || options.ReadOnly
	case m.HostPath != "":
		if !path.IsAbs(m.HostPath) || !isPath(m.HostPath) {
			return problem.Invalid(s.Field+".hostPath", fmt.Sprintf("use an absolute path of at most %d bytes", maxPath), "%.200q is not a source", m.HostPath)
		}
		s.Kind, s.HostPath = OfHost, m.HostPath
	case m.Image != "":
		s.Kind, s.Image, s.Subpath, s.ReadOnly = OfImage, m.Image, path.Clean(m.Subpath), true
	case m.NullDevice:
		s.Kind = Virtual
	default:
		s.Kind, s.Volume, s.Subpath = Part, m.Volume, path.Clean(m.Subpath)
	}
	return nil
}

func isPath(name string) bool { return len(name) <= maxPath && !strings.ContainsRune(name, 0) }
