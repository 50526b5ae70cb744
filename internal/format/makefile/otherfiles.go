package makefile

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"time"

	"skerry.internal/internal/base/filetime"
)

// maxOutputSearch limits the entries that one search for a newest file looks at. A transfer searches for each of its batches.
const maxOutputSearch = 10_000

// otherFiles has the Times of a Destination's entries outside the copy.
type otherFiles struct {
	dest     Destination
	confined Dir
	// realDir is the Destination's absolute path without symlinks.
	realDir string
	// written has the directories above the copied files, whose times the copy may have changed.
	// Each has the latest original time of the changed files below it.
	written map[string]time.Time
	// listed has the results of newestIn, because any number of symlinks can lead to one directory.
	listed map[string]time.Time
}

func (d Destination) otherFiles(root *os.Root, copied []filetime.File) otherFiles {
	included, written := map[string]bool{}, map[string]time.Time{}
	for _, f := range copied {
		included[f.Path] = !f.IsDir // a directory also stands for the entries outside the copy
		var changed time.Time
		if f.Changed {
			changed = f.Time
		}
		first := path.Dir(f.Path)
		if f.IsDir {
			first = f.Path
		}
		for dir := first; ; dir = path.Dir(dir) {
			if newest, known := written[dir]; known && !changed.After(newest) {
				break
			}
			written[dir] = changed
		}
	}
	if d.Includes == nil {
		d.Includes = func(file string) bool { return included[file] }
	}
	return otherFiles{dest: d, confined: Dir{root}, realDir: realPath(d.Dir), written: written, listed: map[string]time.Time{}}
}

// realPath returns an absolute path without symlinks, or nothing.
func realPath(name string) string {
	absolute, err := filepath.Abs(name)
	if err != nil {
		return ""
	}
	resolved, _ := filepath.EvalSymlinks(absolute) // it is empty after an error
	return resolved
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
	resolved := o.resolve(file)
	_, isWritten := o.written[resolved]
	switch {
	case o.dest.Includes(resolved):
		return time.Time{}
	case info.IsDir() && isWritten:
		if _, known := o.listed[resolved]; !known {
			o.listed[resolved] = o.newestIn(resolved)
		}
		return o.listed[resolved]
	}
	return info.ModTime()
}

// resolve returns the path that a name leads to through symlinks, relative to the Destination.
func (o otherFiles) resolve(file string) string {
	resolved, err := filepath.Rel(o.realDir, realPath(o.hostPath(file)))
	if err != nil {
		return file
	}
	return filepath.ToSlash(resolved)
}

// newestIn stands for the time of a directory that the copy has written to: that of its newest file on either side.
// If the directory is too large, it returns the current time.
func (o otherFiles) newestIn(dir string) time.Time {
	newest := o.written[dir]
	searched := 0
	for _, name := range o.confined.Names(dir) {
		file := path.Join(dir, name)
		if o.dest.Includes(file) {
			continue
		}
		searched++
		if searched > maxOutputSearch {
			return time.Now()
		}
		info, err := o.confined.Root.Lstat(file)
		if err == nil && info.Mode().IsRegular() && info.ModTime().After(newest) {
			newest = info.ModTime()
		}
	}
	return newest
}

// newestOutput returns the latest time of the entries below top that a rule may build. If top is too large, it returns the current time.
func (o otherFiles) newestOutput(top string, targets *Targets) (newest time.Time) {
	searched := 0
	for dirs := []string{top}; len(dirs) > 0; dirs = dirs[1:] {
		for _, name := range o.confined.Names(dirs[0]) {
			file := path.Join(dirs[0], name)
			searched++
			if searched > maxOutputSearch {
				return time.Now()
			}
			info, err := o.confined.Root.Lstat(file)
			if err != nil {
				continue
			}
			if info.IsDir() && name != ".git" && targets.MayBuildBelow(file) {
				dirs = append(dirs, file)
			}
			mayBeBuiltFile := !info.IsDir() && targets.Match(file)
			if !mayBeBuiltFile && !targets.Names(file) {
				continue
			}
			if modified := o.Time(file); modified.After(newest) {
				newest = modified
			}
		}
	}
	return newest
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
