package makefile

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"skerry.internal/internal/base/filetime"
)

// earliest separates real times from the zeros and small numbers that archives have in their place.
var earliest = time.Date(1971, time.January, 1, 0, 0, 0, 0, time.UTC)

// Destination is a directory into which files were copied with the current time.
type Destination struct {
	Dir string
	// Includes reports the files that the copy includes, whose order the caller has kept. nil means those given to KeepOutdated.
	Includes func(file string) bool
	// Unconfined lets prerequisites and symlinks lead out of Dir.
	Unconfined bool
}

// KeepOutdated gives a copied file its original time, if make is then certain to rebuild it from a newer prerequisite.
func (d Destination) KeepOutdated(copied []filetime.File) {
	originals, included := map[string]time.Time{}, map[string]bool{}
	var files []filetime.File
	for _, f := range copied {
		included[f.Path] = true
		if f.Changed && f.Time.After(earliest) {
			originals[f.Path] = f.Time
			files = append(files, f)
		}
	}
	if d.Includes == nil {
		d.Includes = func(file string) bool { return included[file] }
	}
	if len(files) == 0 {
		return
	}
	root, err := os.OpenRoot(d.Dir)
	if err != nil {
		return
	}
	defer func() { _ = root.Close() }()
	dir := Dir{root}
	targets := dir.TargetsAbove(files)
	newer := targets.NewerPrerequisites(originals, otherFiles{d, dir})
	filetime.Set(d.Dir, slices.DeleteFunc(files, func(f filetime.File) bool { return newer[f.Path].IsZero() }))
}

// otherFiles has the Times of a Destination's entries outside the copy.
type otherFiles struct {
	dest     Destination
	confined Dir
}

func (o otherFiles) Names(dir string) (names []string) {
	if !o.dest.Unconfined {
		return o.confined.Names(dir)
	}
	if info, err := o.stat(dir); err != nil || !info.IsDir() { // opening a pipe would block
		return nil
	}
	entries, _ := os.ReadDir(o.hostPath(dir)) // it returns those before an error
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

func (o otherFiles) Time(file string) time.Time {
	if o.dest.Includes(file) {
		return time.Time{}
	}
	info, err := o.stat(file)
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}

// stat follows symlinks, as make does.
func (o otherFiles) stat(file string) (fs.FileInfo, error) {
	if o.dest.Unconfined {
		return os.Stat(o.hostPath(file))
	}
	return o.confined.Root.Stat(file)
}

func (o otherFiles) hostPath(file string) string {
	if filepath.IsAbs(file) {
		return file
	}
	return filepath.Join(o.dest.Dir, file)
}
