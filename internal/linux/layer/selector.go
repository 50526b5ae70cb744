package layer

import (
	"archive/tar"
	"path"
	"strings"
)

// selector decides which entries of an archive become files, and collects the whiteouts.
type selector struct {
	whiteouts []string
	// devices are left out, and so are the hard links to them. The value is true for a whiteout.
	devices map[string]bool
	// deferred counts toward maxDeferred.
	deferred int
}

func newSelector() selector { return selector{devices: map[string]bool{}} }

// take reports whether the entry with an absolute name is to be created.
func (s *selector) take(name string, h *tar.Header) bool {
	switch {
	case name == "/", h.Typeflag == tar.TypeXGlobalHeader, strings.Contains(path.Dir(name), "/"+whiteoutPrefix):
		return false
	case strings.HasPrefix(path.Base(name), whiteoutPrefix):
		s.whiteouts, s.deferred = append(s.whiteouts, name), s.deferred+len(name)
		return false
	case h.Typeflag == tar.TypeChar, h.Typeflag == tar.TypeBlock, h.Typeflag == tar.TypeLink && s.isDevice(h.Linkname):
		s.skipDevice(name, h)
		return false
	}
	delete(s.devices, name)
	return true
}

func (s *selector) isDevice(name string) bool {
	_, ok := s.devices[path.Clean("/"+name)]
	return ok
}

// skipDevice treats the character device 0:0 as a whiteout, as an overlay does.
func (s *selector) skipDevice(name string, h *tar.Header) {
	hides := h.Typeflag == tar.TypeChar && h.Devmajor == 0 && h.Devminor == 0
	if h.Typeflag == tar.TypeLink {
		hides = s.devices[path.Clean("/"+h.Linkname)]
	}
	s.devices[name] = hides
	s.deferred += len(name)
	if hides {
		s.whiteouts = append(s.whiteouts, path.Join(path.Dir(name), whiteoutPrefix+path.Base(name)))
		s.deferred += len(name)
	}
}
