package cdi

import (
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"skerry.internal/npu"
	"skerry.internal/npu/internal/solib"
)

// link is an argument of the hook create-symlinks.
type link struct {
	target, place string // absolute
	hook          string // for errors
}

// addLibraries replaces the hooks create-symlinks and update-ldcache by mounts. It
// runs last, because a hook can refer to the mounts of any device.
func (b *builder) addLibraries() {
	mounts, image := b.needs.Mounts, solib.Clone(b.needs)
	for _, m := range mounts {
		if !slices.Contains(b.folders, path.Dir(m.Sandbox)) {
			continue
		}
		for _, name := range solib.Names(m.Host) {
			b.library(image, m.Host, path.Join(path.Dir(m.Sandbox), name), mounts)
		}
	}
	for _, l := range b.links {
		b.addLink(image, l, mounts)
	}
	if len(image.Mounts) > len(mounts) {
		b.needs.InImage = image
	}
}

// library makes a file loadable by the name that it would have at place.
func (b *builder) library(image *npu.Needs, file, place string, mounts []npu.Mount) {
	solib.Add(image, file, path.Base(place))
	if !onHost(place) && source(place, mounts) == "" {
		solib.Add(&b.needs, file, path.Base(place))
	}
}

// addLink mounts the link's target in its place. Sandboxes without an image cannot
// add to the host's /usr, so there a missing library is found by the search path.
func (b *builder) addLink(image *npu.Needs, l link, mounts []npu.Mount) {
	file := b.resolve(l, mounts)
	isLibrary := strings.Contains(path.Base(l.place), ".so") && solib.Names(file) != nil
	switch {
	case source(l.place, mounts) != "":
		return // a mounted directory has it
	case isLibrary:
		b.library(image, file, l.place, mounts)
	case !onHost(l.place) && (file == "" || !strings.Contains(path.Base(l.place), ".so")):
		b.refuseHook(l.hook)
	}
	inDirectory := slices.ContainsFunc(image.Mounts, func(m npu.Mount) bool { return strings.HasPrefix(l.place+"/", m.Sandbox+"/") })
	if file != "" && !inDirectory && !strings.HasPrefix(l.place, "/dev/") {
		image.Mounts = append(image.Mounts, npu.Mount{Host: file, Sandbox: l.place})
	}
}

// resolve returns the host file that a link leads to through the spec's other links
// and the SONAME links of ldconfig, or "" if that is not among the mounts.
func (b *builder) resolve(l link, mounts []npu.Mount) string {
	for range b.links { // no chain is longer, unless it is a loop
		i := slices.IndexFunc(b.links, func(next link) bool { return next.place == l.target })
		if i < 0 {
			break
		}
		l = b.links[i]
	}
	if file := source(l.target, mounts); file != "" {
		return file
	}
	for _, m := range mounts {
		if path.Dir(m.Sandbox) == path.Dir(l.target) && slices.Contains(solib.Names(m.Host), path.Base(l.target)) {
			return m.Host
		}
	}
	return ""
}

// source returns the host file that the mounts show at place, or "".
func source(place string, mounts []npu.Mount) string {
	for _, m := range mounts {
		if rest, ok := strings.CutPrefix(place+"/", m.Sandbox+"/"); ok {
			if file, err := filepath.EvalSymlinks(path.Join(m.Host, rest)); err == nil {
				return file
			}
		}
	}
	return ""
}

// onHost reports whether sandboxes without an image have place from the host's system.
func onHost(place string) bool {
	_, err := os.Stat(place)
	return err == nil && (strings.HasPrefix(place, "/usr/") || solib.System.MatchString(path.Dir(place)))
}
