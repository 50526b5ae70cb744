package filecopy

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"time"

	"skerry.internal/internal/base/filetime"
	"skerry.internal/internal/format/makefile"
)

// maxSearched limits the entries of a project that newestSource looks at.
const maxSearched = 100_000

// KeepOutdated is for a file that a plain download has written. If that may be an output, and a
// possible source is newer than the original, the file gets the original's time.
func KeepOutdated(file string, original time.Time) {
	parent, name := filepath.Split(file)
	keepOutdated(parent, name, []filetime.File{{Path: name, Time: original}})
}

// keepOutdated is KeepOutdated for the files that were copied to top. All paths are relative to parent.
func keepOutdated(parent, top string, files []filetime.File) {
	copied, err := filepath.Abs(filepath.Join(parent, top))
	if err != nil {
		return
	}
	dir := outermostBuildDir(copied)
	root, err := os.OpenRoot(dir)
	if err != nil {
		return
	}
	defer func() { _ = root.Close() }()
	base, _ := relative(dir, copied)
	inCopy := map[string]bool{}
	files = slices.Clone(files)
	for i, f := range files {
		below, _ := relative(top, f.Path) // each is top or below it
		files[i].Path = path.Join(base, below)
		inCopy[files[i].Path] = true
	}
	targets := makefile.Dir{Root: root}.TargetsAbove(files)
	// A copy of a whole project has its sources too, and those must get new times.
	outputs := slices.DeleteFunc(files, func(f filetime.File) bool {
		return !targets.Match(f.Path) || base == "." && !targets.Names(f.Path)
	})
	if len(outputs) == 0 {
		return
	}
	newest := newestSource(root, targets, inCopy)
	filetime.Set(dir, slices.DeleteFunc(outputs, func(f filetime.File) bool { return f.Time.After(newest) }))
}

// outermostBuildDir returns the highest directory above a path that has a build file, or the path itself. It stays below the home directory.
func outermostBuildDir(name string) string {
	home, _ := os.UserHomeDir() // without one, the search ends at the root
	found := name
	for dir := filepath.Dir(name); dir != home && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if hasBuildFile(dir) {
			found = dir
		}
	}
	return found
}

// newestSource returns the latest time of the possible sources in root, other than those in except.
// If root is too large, it returns the current time.
func newestSource(root *os.Root, targets *makefile.Targets, except map[string]bool) (newest time.Time) {
	searched := 0
	_ = fs.WalkDir(root.FS(), ".", func(file string, e fs.DirEntry, _ error) error { // unreadable entries are skipped
		searched++
		switch {
		case searched > maxSearched+len(except):
			newest = time.Now()
			return fs.SkipAll
		case e == nil, file == ".", except[file]:
		case e.IsDir() && !targets.NeedsBelow(file) && (holdsState(e.Name()) || !targets.MayNeedBelow(file)):
			return fs.SkipDir
		case !e.IsDir() && targets.MayNeed(file):
			if info, err := os.Stat(filepath.Join(root.Name(), file)); err == nil { // make follows symlinks too
				newest = later(newest, info.ModTime())
			}
		}
		return nil
	})
	return newest
}
