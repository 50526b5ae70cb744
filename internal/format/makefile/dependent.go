package makefile

import (
	"slices"
	"strings"
)

// MayDepend reports whether a target may have a prerequisite that can outdate it, for any values of the variables.
func (t *Targets) MayDepend(file string) bool { return t.allDependent || t.dependent.has(file) }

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
