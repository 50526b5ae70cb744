package makefile

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"time"

	"skerry.internal/internal/base/filetime"
)

// maxOutputSearch limits the entries of a project that one KeepOutdated looks at. A download calls that for each of its arguments.
const maxOutputSearch = 10_000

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
// A file that a rule may need gets that time only if it is still newer than the destination's outputs.
// They then see its content even if make does not rewrite the file.
// A copy that includes sources is an exception, because cp renews those and make then rebuilds everything:
// there, it is enough that the replaced file was up to date.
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
	others := otherFiles{d, dir}
	newer := targets.NewerPrerequisites(originals, others)
	newestOutputs := map[string]time.Time{}
	staysNewest := func(f filetime.File) bool {
		project := topmost(f.Path, targets.makeDirs)
		if _, searched := newestOutputs[project]; !searched {
			newestOutputs[project] = others.newestOutput(project, targets)
		}
		return f.Time.After(newestOutputs[project])
	}
	files = slices.DeleteFunc(files, func(f filetime.File) bool { return newer[f.Path].IsZero() })
	hasSources := slices.ContainsFunc(copied, func(f filetime.File) bool { return targets.IsSource(f.Path) })
	files = slices.DeleteFunc(files, func(f filetime.File) bool {
		wasRebuilt := hasSources && !f.Replaced.Before(newer[f.Path])
		return !wasRebuilt && targets.MayNeed(f.Path) && !staysNewest(f)
	})
	filetime.Set(d.Dir, files)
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
