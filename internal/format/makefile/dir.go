package makefile

import (
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"syscall"

	"skerry.internal/internal/base/filetime"
)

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

// makefilesBelow lists the Makefiles one level below some build files, which those may run with make -C.
func (d Dir) makefilesBelow(buildFiles []string) (found []string) {
	searched := map[string]bool{}
	for _, buildFile := range buildFiles {
		dir := path.Dir(buildFile)
		if searched[dir] {
			continue
		}
		searched[dir] = true
		for _, name := range d.Names(dir) {
			if file := path.Join(dir, name, "Makefile"); d.Has(file) && !slices.Contains(buildFiles, file) {
				found = append(found, file)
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
