package cli

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// volumePrefix starts the source of a mount that is in a runner's volume.
const volumePrefix = "/data/"

// imageMountForm is also Docker's.
const imageMountForm = "type=image,source=IMAGE,target=PATH[,image-subpath=SUBPATH]"

// mountFlag is a repeatable flag of an instance's mounts.
type mountFlag struct{ spec *skerryv1.InstanceSpec }

// Type implements pflag.Value.
func (mountFlag) Type() string { return "stringArray" }

// String implements pflag.Value.
func (f mountFlag) String() string {
	var all []string
	for _, m := range f.spec.GetMounts() {
		text := mountSource(m) + ":" + m.Path
		if m.ReadOnly {
			text += ":ro"
		}
		all = append(all, text)
	}
	return strings.Join(all, ",")
}

func mountSource(m *skerryv1.InstanceMount) string {
	switch {
	case m.Tmpfs:
		return "(tmpfs)"
	case m.NullDevice:
		return "/dev/null"
	case m.Image != "":
		return path.Join("(image "+m.Image+")", m.Subpath)
	case m.Copy:
		return "(copy)/" + m.Subpath
	}
	return path.Join(cmp.Or(m.HostPath, m.NamedVolume, volumePrefix+m.Volume), m.Subpath)
}

// Set implements pflag.Value.
func (f mountFlag) Set(text string) error {
	if slices.Contains(strings.Split(text, ","), "type=image") {
		return f.addImage(text)
	}
	text, readOnly := strings.CutSuffix(text, ":ro")
	source, target, _ := strings.Cut(strings.TrimSuffix(text, ":rw"), ":")
	m := &skerryv1.InstanceMount{Path: target, ReadOnly: readOnly}
	if rest, ok := strings.CutPrefix(source, volumePrefix); ok {
		m.Volume, m.Subpath, _ = strings.Cut(rest, "/")
	} else if !strings.Contains(source, "/") {
		m.NamedVolume = source
	}
	if m.Volume+m.NamedVolume == "" || !path.IsAbs(target) || strings.Contains(target, ":") {
		return errors.New("must be NAME:PATH[:ro] or /data/VOLUME[/SUBPATH]:PATH[:ro], with an absolute PATH, or " + imageMountForm + "; for local files, use skerry instance cp")
	}
	f.spec.Mounts = append(f.spec.Mounts, m)
	return nil
}

func (f mountFlag) addImage(text string) error {
	m := &skerryv1.InstanceMount{ReadOnly: true}
	for option := range strings.SplitSeq(text, ",") {
		switch key, value, _ := strings.Cut(option, "="); {
		case option == "type=image", option == "ro", option == "readonly":
		case key == "source", key == "src":
			m.Image = value
		case key == "target", key == "dst", key == "destination":
			m.Path = value
		case key == "image-subpath":
			m.Subpath = value
		default:
			return fmt.Errorf("%q is not an option of an image mount; use %s", option, imageMountForm)
		}
	}
	if m.Image == "" || !path.IsAbs(m.Path) {
		return errors.New("must be " + imageMountForm + ", with an absolute PATH")
	}
	f.spec.Mounts = append(f.spec.Mounts, m)
	return nil
}
