package makefile

import (
	"cmp"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"skerry.internal/internal/base/filetime"
)

// maxSearched limits the entries of a project that one search for its newest file looks at.
const maxSearched = 100_000

// Renewable returns those candidates below dir for which a new time cannot hide the need for a build.
// These are the sources. A file that may be either a source or an output is renewable if no other file
// of its project is newer, apart from the candidates and the copied files, whose order the caller sets.
func Renewable(dir string, candidates, copied []filetime.File) []filetime.File {
	return Destination{Dir: dir}.selectFiles(candidates, copied, (*unchangedFiles).isRenewable)
}

// RenewableInOrder is Renewable with the outputs that are up to date. It is for a caller that keeps the order
// of all candidates. If only the sources were renewed, make would build those outputs again, over any hand edit.
func RenewableInOrder(dir string, candidates, copied []filetime.File) []filetime.File {
	return Destination{Dir: dir}.selectFiles(candidates, copied, func(u *unchangedFiles, file string) bool {
		return u.isRenewable(file) || u.isCurrentOutput(file)
	})
}

// Outdated returns those unchanged files of a copy that make is certain to rebuild, because of a prerequisite
// outside the copy. They must still have their times from before the copy.
func (d Destination) Outdated(copied []filetime.File) map[string]bool {
	unchanged := slices.DeleteFunc(slices.Clone(copied), func(f filetime.File) bool { return f.Changed })
	outdated := map[string]bool{}
	for _, f := range d.selectFiles(unchanged, copied, (*unchangedFiles).isOutdated) {
		outdated[f.Path] = true
	}
	return outdated
}

// unchangedFiles answers questions about the files whose content a copy has left as it was.
type unchangedFiles struct {
	candidates []filetime.File
	targets    *Targets
	// others has the entries that are neither candidates nor copied.
	others otherFiles
	// newestOthers has the latest time of those in each project.
	newestOthers map[string]time.Time
	// newer is nil until isOutdated needs it.
	newer map[string]time.Time
}

func (d Destination) selectFiles(candidates, copied []filetime.File, wanted func(*unchangedFiles, string) bool) []filetime.File {
	if len(candidates) == 0 {
		return nil
	}
	root, err := os.OpenRoot(d.Dir)
	if err != nil {
		return nil
	}
	defer func() { _ = root.Close() }()
	ordered := map[string]bool{}
	for _, f := range slices.Concat(candidates, copied) {
		ordered[f.Path] = true
	}
	d.Includes = func(file string) bool { return ordered[file] }
	dir := Dir{root}
	u := &unchangedFiles{candidates: candidates, targets: dir.TargetsAbove(candidates), others: otherFiles{d, dir}, newestOthers: map[string]time.Time{}}
	return slices.DeleteFunc(slices.Clone(candidates), func(f filetime.File) bool { return !wanted(u, f.Path) })
}

func (u *unchangedFiles) isRenewable(file string) bool {
	project := topmost(file, u.targets.vague)
	if project == "" || u.targets.Names(file) {
		return !u.targets.Match(file)
	}
	return u.isNewest(file, project)
}

// isCurrentOutput reports whether a target is up to date. If only make can compute some rules, any newer file may be its prerequisite.
func (u *unchangedFiles) isCurrentOutput(file string) bool {
	if !u.targets.Names(file) || u.isOutdated(file) {
		return false
	}
	if project := topmost(file, u.targets.vague); project != "" {
		return u.isNewest(file, project)
	}
	return !u.targets.needsUnknown || u.isNewest(file, cmp.Or(topmost(file, u.targets.makeDirs), "."))
}

func (u *unchangedFiles) isOutdated(file string) bool {
	if u.targets.IsEmpty() {
		return false
	}
	if u.newer == nil {
		times := map[string]time.Time{}
		for _, f := range u.candidates {
			if info, err := u.others.stat(f.Path); err == nil {
				times[f.Path] = info.ModTime()
			}
		}
		u.newer = u.targets.NewerPrerequisites(times, u.others)
	}
	return !u.newer[file].IsZero()
}

// isNewest reports whether no other file of a project is newer than a candidate.
func (u *unchangedFiles) isNewest(file, project string) bool {
	if _, searched := u.newestOthers[project]; !searched {
		u.newestOthers[project] = u.others.confined.newestOther(project, u.others.dest.Includes)
	}
	info, err := u.others.confined.Root.Lstat(file)
	return err == nil && !u.newestOthers[project].After(info.ModTime())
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
