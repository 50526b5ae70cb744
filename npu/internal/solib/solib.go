// Package solib makes a driver's shared libraries loadable in sandboxes, which
// cannot run ldconfig and must keep their own library directories.
package solib

import (
	"debug/elf"
	"path"
	"path/filepath"
	"regexp"
	"slices"

	"skerry.internal/npu"
)

// Dir holds nothing but driver libraries, so it can lead the search path without
// overriding an image's or an environment's own.
const Dir = "/.skerry/lib"

const searchPath = "LD_LIBRARY_PATH"

// System matches the directories that a system keeps its own libraries in.
var System = regexp.MustCompile(`^(/usr(/local)?)?/lib(32|64)?(/[a-z0-9_]+-linux-gnu[a-z0-9]*)?/?$`)

// Names returns the names that programs load a library by: that of the file and its
// SONAME. It returns nil unless the file is a 64-bit shared object.
func Names(file string) []string {
	f, err := elf.Open(file)
	if err != nil {
		return nil
	}
	defer func() { _ = f.Close() }()
	if f.Class != elf.ELFCLASS64 || f.Type != elf.ET_DYN {
		return nil
	}
	names := []string{filepath.Base(file)}
	sonames, _ := f.DynString(elf.DT_SONAME)
	for _, name := range sonames {
		if filepath.IsLocal(name) && name == path.Base(name) && name != "." && name != names[0] {
			names = append(names, name)
		}
	}
	return names
}

// Add mounts a host file in Dir under each name that is still free, and puts Dir on
// the search path.
func Add(needs *npu.Needs, file string, names ...string) {
	for _, name := range names {
		place := path.Join(Dir, name)
		if !slices.ContainsFunc(needs.Mounts, func(m npu.Mount) bool { return m.Sandbox == place }) {
			needs.Mounts = append(needs.Mounts, npu.Mount{Host: file, Sandbox: place})
		}
		if !slices.Contains(needs.Paths[searchPath], Dir) {
			needs.Paths[searchPath] = append([]string{Dir}, needs.Paths[searchPath]...)
		}
	}
}

// Clone returns a copy of needs that Add can change separately.
func Clone(needs npu.Needs) *npu.Needs {
	paths := map[string][]string{}
	for name, dirs := range needs.Paths {
		paths[name] = slices.Clone(dirs)
	}
	needs.Mounts, needs.Paths = slices.Clone(needs.Mounts), paths
	return &needs
}
