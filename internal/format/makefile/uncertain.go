package makefile

import (
	"iter"
	"slices"
	"strings"
	"time"
)

// Uncertain returns those of some files that may have a prerequisite which NewerPrerequisites does not see:
// a computed one, or one behind an intermediate file that make has deleted. Each value says whether the file is known to have a recipe.
func (t *Targets) Uncertain(files iter.Seq[string]) map[string]bool {
	candidates := map[string]time.Time{}
	for file := range files {
		candidates[file] = time.Time{}
	}
	present := t.search(candidates, missingTargets{})
	present.applyBuiltInRules(t.makeDirs)
	behindMissing := t.search(candidates, missingTargets{t}).found
	uncertain := map[string]bool{}
	for file := range candidates {
		if t.allUncertain || t.uncertain.has(file) || !behindMissing[file].IsZero() {
			uncertain[file] = present.hasRecipe[file]
		}
	}
	return uncertain
}

// missingTargets is a Times in which only the targets that the tree lacks have a time. In the zero value, none has.
type missingTargets struct{ targets *Targets }

func (missingTargets) Names(string) []string { return nil }

func (m missingTargets) Time(file string) time.Time {
	if m.targets == nil || !m.targets.Names(file) || m.targets.tree.Has(file) {
		return time.Time{}
	}
	return time.Now()
}

// uncertainTargets returns patterns for the targets that have a prerequisite which only make can compute, or a rule in a conditional.
func (p *parser) uncertainTargets() []string {
	lists := slices.Clone(p.otherTargets)
	p.remaining = maxExpansion * p.size
	p.onlyCertain = true
	for _, r := range p.rules {
		isUncertain := func(word string) bool { return strings.Contains(word, noFile) || matchesAll(word) }
		if slices.ContainsFunc(strings.Fields(p.expand(r.prerequisites+" "+r.targets, place{})), isUncertain) {
			lists = append(lists, r.targets)
		}
		if isSuffixRule := strings.HasPrefix(r.targets, ".") && strings.TrimSpace(r.prerequisites) == ""; isSuffixRule && r.hasRecipe {
			lists = append(lists, anyText)
		}
	}
	p.onlyCertain = false
	return p.patterns(lists)
}
