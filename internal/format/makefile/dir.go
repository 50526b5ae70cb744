package makefile

import (
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"skerry.internal/internal/base/filetime"
)

// maxSearched limits the entries of a project that Renewable looks at.
const maxSearched = 100_000

// Dir is a Tree in a local directory.
type Dir struct{ Root *os.Root }

// Open opens a regular file. It does not block on a pipe.
func (d Dir) Open(file string) (io.ReadCloser, error) {
	f, err := d.Root.OpenFile(file, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
		_ = f.Close()
		return nil, fs.ErrInvalid
	}
	return f, nil
}

// Has implements Tree.
func (d Dir) Has(file string) bool {
	_, err := d.Root.Lstat(file)
	return err == nil
}

// Renewable returns those candidates below dir for which a new time cannot hide the need for a build.
// These are the sources. A file that may be either a source or an output is renewable if no other file
// of its project is newer, apart from the candidates and the copied files, whose order the caller sets.
func Renewable(dir string, candidates, copied []filetime.File) []filetime.File {
	if len(candidates) == 0 {
		return nil
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil
	}
	defer func() { _ = root.Close() }()
	d := Dir{root}
	targets := d.TargetsAbove(candidates)
	ordered := map[string]bool{}
	for _, f := range slices.Concat(candidates, copied) {
		ordered[f.Path] = true
	}
	newestOthers := map[string]time.Time{}
	return slices.DeleteFunc(slices.Clone(candidates), func(f filetime.File) bool {
		project := topmost(f.Path, targets.vague)
		if project == "" || targets.Names(f.Path) {
			return targets.Match(f.Path)
		}
		if _, searched := newestOthers[project]; !searched {
			newestOthers[project] = d.newestOther(project, func(file string) bool { return ordered[file] })
		}
		info, err := root.Lstat(f.Path)
		return err != nil || newestOthers[project].After(info.ModTime())
	})
}

// TargetsAbove reads the build files that apply to some files.
func (d Dir) TargetsAbove(files []filetime.File) *Targets { return Read(d, d.buildFilesAbove(files)) }

// BuildFilesAbove lists the build files of the directories above a path. For ".", they are those of the directory itself.
func (d Dir) BuildFilesAbove(file string) []string {
	return d.buildFilesAbove([]filetime.File{{Path: file}})
}

// buildFilesAbove lists the build files that apply to some files.
func (d Dir) buildFilesAbove(files []filetime.File) (found []string) {
	searched := map[string]bool{}
	for _, f := range files {
		for above := path.Dir(f.Path); !searched[above]; above = path.Dir(above) {
			searched[above] = true
			for _, name := range append(d.Names(above), "workflow/Snakefile") {
				if file := path.Join(above, name); IsBuildFile(path.Base(file)) && d.Has(file) {
					found = append(found, file)
				}
			}
		}
	}
	return found
}

// Names lists a directory. It does not block on a pipe.
func (d Dir) Names(dir string) []string {
	f, err := d.Root.OpenFile(dir, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil
	}
	defer func() { _ = f.Close() }()
	names, _ := f.Readdirnames(-1) // it returns those before an error
	return names
}

// newestOther returns the latest time of the files below top for which except is false. It skips hidden
// directories, in which programs such as git and Snakemake keep their state. If top is too large, it
// returns the current time.
func (d Dir) newestOther(top string, except func(file string) bool) (newest time.Time) {
	searched := 0
	for dirs := []string{top}; len(dirs) > 0; dirs = dirs[1:] {
		for _, name := range d.Names(dirs[0]) {
			file := path.Join(dirs[0], name)
			counts := !except(file)
			if counts {
				searched++
			}
			if searched > maxSearched {
				return time.Now()
			}
			switch info, err := d.Root.Lstat(file); {
			case err != nil:
			case !info.IsDir() && counts && info.ModTime().After(newest):
				newest = info.ModTime()
			case info.IsDir() && !strings.HasPrefix(name, "."):
				dirs = append(dirs, file)
			}
		}
	}
	return newest
}
