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
	if dest, files, err := inBuildDir(parent, name, []filetime.File{{Path: name, Time: original, Changed: true}}); err == nil {
		dest.KeepOutdated(files)
	}
}

// setDownloadTime is SetDownloadTime for l. If a model has named l, it looks only at the directory that the model may use.
func (l *Local) setDownloadTime(original time.Time) {
	if !l.forModel {
		SetDownloadTime(l.Path, original)
		return
	}
	makefile.Destination{Dir: l.root.Name()}.KeepOutdated([]filetime.File{{Path: l.name, Time: original, Changed: true}})
}

// setDownloadTimes is for the files that a plain download has written to top. All paths are relative to parent.
// If it has changed any, all get the current time in their order, as with cp -r. Outdated targets of make stay so.
func setDownloadTimes(parent, top string, written []filetime.File) {
	if !slices.ContainsFunc(written, func(f filetime.File) bool { return f.Changed }) {
		return
	}
	dest, files, err := inBuildDir(parent, top, written)
	if err != nil {
		filetime.NewSchedule(written).Touch(parent, written)
		return
	}
	outdated := dest.Outdated(files)
	var renewed []filetime.File
	for i, f := range written {
		if !outdated[files[i].Path] {
			renewed = append(renewed, f)
		}
	}
	filetime.NewSchedule(renewed).Touch(parent, renewed)
	dest.KeepOutdated(files)
}

// inBuildDir returns the directory whose build files apply to top, and the files with paths relative to it instead of parent.
func inBuildDir(parent, top string, files []filetime.File) (makefile.Destination, []filetime.File, error) {
	copied, err := filepath.Abs(filepath.Join(parent, top))
	if err != nil {
		return makefile.Destination{}, nil, err
	}
	home, _ := os.UserHomeDir() // without one, the search ends at the root
	dir := outermostBuildDir(copied, home)
	base, _ := relative(dir, copied)
	files = slices.Clone(files)
	for i, f := range files {
		below, _ := relative(top, f.Path) // each is top or below it
		files[i].Path = path.Join(base, below)
	}
	return makefile.Destination{Dir: dir, Unconfined: true}, files, nil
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
