package makefile

import (
	"os"
	"slices"
	"time"

	"skerry.internal/internal/base/filetime"
)

// Renewable returns the candidates, apart from those that make is certain to rebuild. A new time would hide that.
// The candidates must still have their old times. They and the copied files do not count as newer prerequisites,
// because the caller sets their order.
func (d Destination) Renewable(candidates, copied []filetime.File) []filetime.File {
	if len(candidates) == 0 {
		return nil
	}
	root, err := os.OpenRoot(d.Dir)
	if err != nil {
		return candidates
	}
	defer func() { _ = root.Close() }()
	targets := Dir{root}.TargetsAbove(candidates)
	if targets.IsEmpty() {
		return candidates
	}
	others := d.otherFiles(root, slices.Concat(candidates, copied))
	times := map[string]time.Time{}
	for _, f := range candidates {
		if info, err := others.stat(f.Path); err == nil {
			times[f.Path] = info.ModTime()
		}
	}
	newer := targets.NewerPrerequisites(times, others)
	return slices.DeleteFunc(slices.Clone(candidates), func(f filetime.File) bool { return !newer[f.Path].IsZero() })
}

// UncheckedOutputs returns those files that a rule may build, and that KeepOutdated may leave with the current time although
// they are outdated. That includes every file without a Makefile above it.
func (d Destination) UncheckedOutputs(files []filetime.File) []filetime.File {
	root, err := os.OpenRoot(d.Dir)
	if err != nil {
		return files
	}
	defer func() { _ = root.Close() }()
	dir := Dir{root}
	above := dir.buildFilesAbove(files)
	targets := Read(dir, slices.Concat(above, dir.makefilesBelow(above)))
	return slices.DeleteFunc(slices.Clone(files), func(f filetime.File) bool {
		isSource := !targets.Match(f.Path) && topmost(f.Path, targets.makeDirs) != ""
		isChecked := targets.IsFinal(f.Path) && !targets.NeedsUnknown()
		return isSource || isChecked
	})
}

// UsedDirs returns the directories among some entries that a rule builds or needs.
func (d Destination) UsedDirs(entries []filetime.File) map[string]bool {
	dirs := slices.DeleteFunc(slices.Clone(entries), func(f filetime.File) bool { return !f.IsDir })
	root, err := os.OpenRoot(d.Dir)
	if err != nil {
		return nil
	}
	defer func() { _ = root.Close() }()
	targets := Dir{root}.TargetsAbove(dirs)
	used := map[string]bool{}
	for _, dir := range dirs {
		used[dir.Path] = targets.Names(dir.Path) || targets.Needs(dir.Path)
	}
	return used
}

// NotBuiltFrom returns the candidates that must be renewed with some files, because they may be the computed prerequisites
// of a target among those. It takes only candidates that are newer than all the targets, so make has built nothing from them.
func (d Destination) NotBuiltFrom(candidates, renewed []filetime.File) []filetime.File {
	root, err := os.OpenRoot(d.Dir)
	if err != nil {
		return nil
	}
	defer func() { _ = root.Close() }()
	targets := Dir{root}.TargetsAbove(renewed)
	if !targets.NeedsUnknown() || !slices.ContainsFunc(renewed, func(f filetime.File) bool { return targets.Names(f.Path) }) {
		return nil
	}
	var newestTarget time.Time
	for _, f := range slices.Concat(candidates, renewed) {
		if targets.Match(f.Path) && f.Time.After(newestTarget) {
			newestTarget = f.Time
		}
	}
	return slices.DeleteFunc(slices.Clone(candidates), func(f filetime.File) bool {
		return topmost(f.Path, targets.makeDirs) == "" || !f.Time.After(newestTarget)
	})
}
