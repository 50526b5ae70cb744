package filecopy

import (
	"iter"
	"maps"
	"slices"
	"time"

	"skerry.internal/internal/format/makefile"
)

// linkedRules applies the Makefiles' rules to a file under each of its names, because make follows symlinks.
// Its methods are those of makefile.Targets, for real paths.
type linkedRules struct {
	rules *makefile.Targets
	links symlinks
	// onlyLinked has the symlinks whose own rule needs the file behind them. Such a rule makes only the symlink.
	onlyLinked map[string]bool
}

func (r linkedRules) findOnlyLinked() map[string]bool {
	targets, behind, onlyLinked := map[string]time.Time{}, newChangedEntries(), map[string]bool{}
	for end, links := range r.links.leadingTo {
		behind.add(end, time.Unix(int64(len(behind.times)), 0)) // the time identifies the file
		for _, link := range links {
			if r.rules.Names(link) {
				targets[link] = time.Time{}
			}
		}
	}
	if len(targets) == 0 {
		return nil
	}
	for link, prerequisite := range r.rules.NewerPrerequisites(targets, linkedTimes{behind, r.links}) {
		end, _ := r.links.resolve(link)
		onlyLinked[link] = behind.times[end].Equal(prerequisite)
	}
	return onlyLinked
}

// targetNames returns the names under which a rule may write a file.
func (r linkedRules) targetNames(file string) []string {
	return slices.DeleteFunc(r.links.names(file), func(name string) bool { return name != file && r.onlyLinked[r.links.location(name)] })
}

// anyBelow reports whether the rules have something below a directory, also through a symlink that leads into it.
func (r linkedRules) anyBelow(dir string, has, hasBelow func(string) bool) bool {
	for _, link := range r.links.leadingInto[dir] {
		if names := r.links.names(link); slices.ContainsFunc(names, has) || slices.ContainsFunc(names, hasBelow) {
			return true
		}
	}
	return slices.ContainsFunc(r.links.names(dir), hasBelow)
}

func (r linkedRules) Names(file string) bool {
	return slices.ContainsFunc(r.targetNames(file), r.rules.Names)
}

func (r linkedRules) MayName(file string) bool {
	return slices.ContainsFunc(r.targetNames(file), r.rules.MayName)
}

func (r linkedRules) MayDepend(file string) bool {
	return slices.ContainsFunc(r.targetNames(file), r.rules.MayDepend)
}

func (r linkedRules) Match(file string) bool {
	hasUnlistedNames := len(r.links.names(file)) == maxNames
	return hasUnlistedNames || slices.ContainsFunc(r.targetNames(file), r.rules.Match)
}

func (r linkedRules) MayBuildBelow(dir string) bool {
	return r.anyBelow(dir, r.rules.Match, r.rules.MayBuildBelow)
}

func (r linkedRules) NamesBelow(dir string) bool {
	return r.anyBelow(dir, r.rules.Names, r.rules.NamesBelow)
}

func (r linkedRules) Needs(file string) bool {
	return slices.ContainsFunc(r.links.names(file), r.rules.Needs)
}

func (r linkedRules) NeedsBelow(dir string) bool {
	return r.anyBelow(dir, r.rules.Needs, r.rules.NeedsBelow)
}

func (r linkedRules) MayNeed(file string) bool {
	return slices.ContainsFunc(r.links.names(file), r.rules.MayNeed)
}

func (r linkedRules) MayNeedBelow(dir string) bool {
	return r.anyBelow(dir, r.rules.MayNeed, r.rules.MayNeedBelow)
}

func (r linkedRules) MayBeInput(file string) bool {
	return slices.ContainsFunc(r.links.names(file), r.rules.MayBeInput)
}

func (r linkedRules) IsSource(file string) bool {
	return slices.ContainsFunc(r.links.names(file), r.rules.IsSource) && !r.Match(file)
}

func (r linkedRules) IsFinal(file string) bool { return r.Names(file) && !r.MayBeInput(file) }
func (r linkedRules) IsEmpty() bool            { return r.rules.IsEmpty() }
func (r linkedRules) NamesOutside() bool       { return r.rules.NamesOutside() }
func (r linkedRules) NeedsOutside() bool       { return r.rules.NeedsOutside() }
func (r linkedRules) NeedsUnknown() bool       { return r.rules.NeedsUnknown() }
func (r linkedRules) NeedsVariable() bool      { return r.rules.NeedsVariable() }

// byTargetName returns the file that each target name of some files stands for. A file's own name stands for itself.
func (r linkedRules) byTargetName(files iter.Seq[string]) map[string]string {
	byName := map[string]string{}
	for file := range files {
		for _, name := range r.targetNames(file) {
			if _, taken := byName[name]; !taken || name == file {
				byName[name] = file
			}
		}
	}
	return byName
}

func (r linkedRules) NewerPrerequisites(files map[string]time.Time, times makefile.Times) map[string]time.Time {
	byName, candidates := r.byTargetName(maps.Keys(files)), map[string]time.Time{}
	for name, file := range byName {
		candidates[name] = files[file]
	}
	found := map[string]time.Time{}
	for name, prerequisite := range r.rules.NewerPrerequisites(candidates, linkedTimes{times, r.links}) {
		found[byName[name]] = later(found[byName[name]], prerequisite)
	}
	return found
}

func (r linkedRules) Uncertain(files iter.Seq[string]) map[string]bool {
	byName, uncertain := r.byTargetName(files), map[string]bool{}
	for name, hasRecipe := range r.rules.Uncertain(maps.Keys(byName)) {
		uncertain[byName[name]] = uncertain[byName[name]] || hasRecipe
	}
	return uncertain
}

// linkedTimes gives each name the time of the entry that it leads to.
type linkedTimes struct {
	times makefile.Times
	links symlinks
}

func (t linkedTimes) Names(dir string) []string {
	dir, _ = t.links.resolve(dir)
	return slices.Concat(t.times.Names(dir), t.links.namesIn[dir])
}

func (t linkedTimes) Time(file string) time.Time {
	end, _ := t.links.resolve(file)
	return later(t.times.Time(file), t.times.Time(end)) // a symlink that make will replace has a time of its own
}
