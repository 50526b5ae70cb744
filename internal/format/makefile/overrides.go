package makefile

import (
	"slices"
	"strings"
)

// MayRename reports whether a variable on make's command line can give a target the name of a file, as OUT=run2 does
// for $(OUT)/total. A variable that is the whole name does not count, because that could be any file.
func (t *Targets) MayRename(file string) bool { return t.renamed.has(file) }

// MayDepend reports whether a target may have a prerequisite that can outdate it, for any values of the variables.
func (t *Targets) MayDepend(file string) bool { return t.allDependent || t.dependent.has(file) }

// renamedTargets returns patterns for the targets that have a variable in their name.
func (p *parser) renamedTargets() []string {
	lists := slices.DeleteFunc(slices.Clone(p.targets), func(list string) bool { return !usesVariable(list) })
	p.overridden = true
	defer func() { p.overridden = false }()
	return p.patterns(lists)
}

// dependentTargets returns patterns for the targets whose rules may have a prerequisite that is not order-only.
func (p *parser) dependentTargets() []string {
	lists := slices.Clone(p.otherTargets)
	for _, r := range p.rules {
		if normal, _, _ := cutOutsideReferences(r.prerequisites, "|"); strings.TrimSpace(normal) != "" {
			lists = append(lists, r.targets)
		}
	}
	return p.patterns(lists)
}

func (p *parser) patterns(lists []string) (patterns []string) {
	p.remaining = maxExpansion * p.size
	for _, word := range p.words(lists) {
		patterns = append(patterns, patternOf(word))
	}
	return patterns
}
