package makefile

import (
	"os"
	"slices"
	"time"

	"skerry.internal/internal/base/filetime"
)

// earliest separates real times from the zeros and small numbers that archives have in their place.
var earliest = time.Date(1971, time.January, 1, 0, 0, 0, 0, time.UTC)

// Destination is a directory into which files were copied with the current time.
type Destination struct {
	Dir string
	// Includes reports the files that the copy includes, whose order the caller has kept. nil means those given to each method.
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
	originals := map[string]time.Time{}
	var files []filetime.File
	for _, f := range copied {
		if f.Changed && f.Time.After(earliest) {
			originals[f.Path] = f.Time
			files = append(files, f)
		}
	}
	if len(files) == 0 {
		return
	}
	root, err := os.OpenRoot(d.Dir)
	if err != nil {
		return
	}
	defer func() { _ = root.Close() }()
	targets := Dir{root}.TargetsAbove(files)
	others := d.otherFiles(root, copied)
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
