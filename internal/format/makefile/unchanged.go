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

// PossibleSources returns the candidates whose renewal may cause a rebuild of one of some files, and hides no other build.
// That leaves none if no rule builds those files. Without a build file, all remain.
func (d Destination) PossibleSources(candidates, files []filetime.File) []filetime.File {
	if len(candidates) == 0 {
		return nil
	}
	root, err := os.OpenRoot(d.Dir)
	if err != nil {
		return candidates
	}
	defer func() { _ = root.Close() }()
	targets := Dir{root}.TargetsAbove(slices.Concat(candidates, files))
	mayBeBuilt := slices.ContainsFunc(files, func(f filetime.File) bool { return targets.Match(f.Path) })
	if !mayBeBuilt && !targets.IsEmpty() {
		return nil
	}
	// Renewable cannot tell whether a target with a computed prerequisite is outdated.
	return slices.DeleteFunc(slices.Clone(candidates), func(f filetime.File) bool { return targets.NeedsUnknown() && targets.Names(f.Path) })
}
