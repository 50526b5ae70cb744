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

// Overtaken returns the unchanged files of a copy that are newer than a changed one which may be an output.
// They need new times too, or an outdated output would become newer than its unchanged source.
func (d Destination) Overtaken(copied []filetime.File) []filetime.File {
	overtaken := filetime.Overtaken(copied)
	if len(overtaken) == 0 {
		return nil
	}
	changed := slices.DeleteFunc(slices.Clone(copied), func(f filetime.File) bool { return !f.Changed })
	return filetime.Overtaken(slices.Concat(d.PossibleOutputs(changed, overtaken), overtaken))
}

// PossibleOutputs returns those files that may be built from the sources. Without a build file, nothing rules that out.
func (d Destination) PossibleOutputs(files, sources []filetime.File) []filetime.File {
	root, err := os.OpenRoot(d.Dir)
	if err != nil {
		return files
	}
	defer func() { _ = root.Close() }()
	targets := Dir{root}.TargetsAbove(slices.Concat(files, sources))
	if targets.IsEmpty() {
		return files
	}
	return slices.DeleteFunc(slices.Clone(files), func(f filetime.File) bool { return !targets.Match(f.Path) })
}
