package makefile

import (
	"io"
	"os"
	"path"
	"slices"
	"syscall"

	"skerry.internal/internal/base/filetime"
)

// Read adds the targets of a build file below root. It does not block on a pipe.
func (t *Targets) Read(root *os.Root, file string) {
	f, err := root.OpenFile(file, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		t.AddUnread(file)
		return
	}
	defer func() { _ = f.Close() }()
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
		t.AddUnread(file)
		return
	}
	text, err := io.ReadAll(io.LimitReader(f, int64(maxText-t.text)+1))
	if err != nil {
		t.AddUnread(file)
		return
	}
	t.add(file, string(text))
}

// Sources returns those files below dir that no build file in their directory, or above it, may build.
// A new time for one of them can cause a build, but cannot hide the need for one.
func Sources(dir string, files []filetime.File) []filetime.File {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil
	}
	defer func() { _ = root.Close() }()
	var targets Targets
	searched := map[string]bool{}
	for _, f := range files {
		for above := path.Dir(f.Path); !searched[above]; above = path.Dir(above) {
			searched[above] = true
			for _, name := range BuildFiles {
				if _, err := root.Lstat(path.Join(above, name)); err == nil {
					targets.Read(root, path.Join(above, name))
				}
			}
		}
	}
	return slices.DeleteFunc(slices.Clone(files), func(f filetime.File) bool { return targets.Match(f.Path) })
}
