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

// DownloadTimes gives the files of one plain download their times, in one order for all its sources.
// The zero value is ready. Its owner must call Finish.
type DownloadTimes struct {
	// parent is the directory that receives the sources, and tops has their names there.
	parent string
	tops   []string
	// written has paths relative to parent.
	written []filetime.File
}

// Write calls write, which must replace a file through Backups.Write. original is the file's time at the source.
func (t *DownloadTimes) Write(file string, original time.Time, write func() error) error {
	replaced, dirTime := modified(file), modified(filepath.Dir(file))
	if err := write(); err != nil {
		return err
	}
	if !replaced.IsZero() { // as with cp, only a new name changes a directory for make
		_ = os.Chtimes(filepath.Dir(file), time.Time{}, dirTime) // only its owner may do that
	}
	t.addFile(file, original, replaced)
	return nil
}

// addFile takes the time of the file that the download has replaced. Equal content has kept that time.
func (t *DownloadTimes) addFile(file string, original, replaced time.Time) {
	parent, name := filepath.Split(file)
	isTouched := replaced.Before(original)
	f := filetime.File{Path: name, Time: original, Changed: isTouched || !modified(file).Equal(replaced), Replaced: replaced}
	t.add(parent+".", name, []filetime.File{f})
}

// modified is zero for a missing file.
func modified(file string) time.Time {
	info, err := os.Stat(file)
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}

func (t *DownloadTimes) add(parent, top string, written []filetime.File) {
	if parent = filepath.Clean(parent); parent != t.parent {
		t.Finish()
		t.parent = parent
	}
	t.tops = append(t.tops, top)
	t.written = append(t.written, written...)
}

// Finish gives the current time to the changed files, and to those that must stay newer. Outdated targets of make stay so.
func (t *DownloadTimes) Finish() {
	defer func() { *t = DownloadTimes{} }()
	if !slices.ContainsFunc(t.written, func(f filetime.File) bool { return f.Changed }) {
		return
	}
	dest, files := t.inBuildDir()
	usedDirs := dest.UsedDirs(files)
	written := map[string]filetime.File{} // by the path in dest
	for i, f := range files {
		written[f.Path] = t.written[i]
	}
	files = slices.DeleteFunc(files, func(f filetime.File) bool { return f.IsDir && !usedDirs[f.Path] })
	changed := slices.DeleteFunc(slices.Clone(files), func(f filetime.File) bool { return !f.Changed })
	var renewed []filetime.File
	for _, f := range slices.Concat(changed, dest.Renewable(filetime.Overtaken(files), files)) {
		renewed = append(renewed, written[f.Path])
	}
	filetime.NewSchedule(renewed).Touch(t.parent, renewed)
	dest.KeepOutdated(files)
}

// inBuildDir returns the directory whose build files apply to the download, and the written files with paths relative to it.
func (t *DownloadTimes) inBuildDir() (makefile.Destination, []filetime.File) {
	top := "."
	if len(t.tops) == 1 {
		top = t.tops[0]
	}
	copied, err := filepath.Abs(filepath.Join(t.parent, top))
	if err != nil {
		return makefile.Destination{Dir: t.parent, Unconfined: true}, slices.Clone(t.written)
	}
	home, _ := os.UserHomeDir() // without one, the search ends at the root
	dir := outermostBuildDir(copied, home)
	base, _ := relative(dir, copied)
	files := slices.Clone(t.written)
	for i, f := range files {
		below, _ := relative(top, f.Path) // each is top or below it
		files[i].Path = path.Join(base, below)
	}
	return makefile.Destination{Dir: dir, Unconfined: true}, files
}

// setDownloadTime is for a file that a plain download has written to l. If a model has named l, it looks only at the directory that the model may use.
func (l *Local) setDownloadTime(original, replaced time.Time) {
	if l.forModel {
		makefile.Destination{Dir: l.root.Name()}.KeepOutdated([]filetime.File{{Path: l.name, Time: original, Changed: true}})
		return
	}
	var times DownloadTimes
	times.addFile(l.Path, original, replaced)
	times.Finish()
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
