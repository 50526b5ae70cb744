package filecopy

import (
	"os"
	"path"
	"path/filepath"
	"slices"
	"time"

	"skerry.internal/internal/base/filetime"
	"skerry.internal/internal/format/makefile"
)

// SetDownloadTime is for one file that a plain download has written, and that has the time original at the source.
// If the download did not change the content, the file still has its earlier time, and a later original is a touch.
// An outdated target of make gets the original time.
func SetDownloadTime(file string, original time.Time) {
	parent, name := filepath.Split(file)
	if info, err := os.Lstat(file); err == nil && info.ModTime().Before(original) {
		filetime.Set(parent+".", []filetime.File{{Path: name, Time: original}})
	}
	keepOutdated(parent, name, []filetime.File{{Path: name, Time: original, Changed: true}})
}

// setDownloadTime is SetDownloadTime for l. If a model has named l, it looks only at the directory that the model may use.
func (l *Local) setDownloadTime(original time.Time) {
	if !l.forModel {
		SetDownloadTime(l.Path, original)
		return
	}
	makefile.Destination{Dir: l.root.Name()}.KeepOutdated([]filetime.File{{Path: l.name, Time: original, Changed: true}})
}

// keepOutdated gives the outdated targets of make, among the files that were copied to top, their original times.
// All paths are relative to parent.
func keepOutdated(parent, top string, files []filetime.File) {
	copied, err := filepath.Abs(filepath.Join(parent, top))
	if err != nil {
		return
	}
	home, _ := os.UserHomeDir() // without one, the search ends at the root
	dir := outermostBuildDir(copied, home)
	base, _ := relative(dir, copied)
	files = slices.Clone(files)
	for i, f := range files {
		below, _ := relative(top, f.Path) // each is top or below it
		files[i].Path = path.Join(base, below)
	}
	makefile.Destination{Dir: dir, Unconfined: true}.KeepOutdated(files)
}

// outermostBuildDir returns the highest directory above a path that has a build file, or the path itself. It stays below limit.
func outermostBuildDir(name, limit string) string {
	found := name
	for dir := filepath.Dir(name); dir != limit && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if hasBuildFile(dir) {
			found = dir
		}
	}
	return found
}

func hasBuildFile(dir string) bool {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return false
	}
	defer func() { _ = root.Close() }()
	return len(makefile.Dir{Root: root}.BuildFilesAbove(".")) > 0
}
