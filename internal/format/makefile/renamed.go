package makefile

// MayRename reports whether a variable on make's command line can give a target the name of a file, as OUT=run2 does
// for $(OUT)/total. It ignores the targets that are only a variable, because those could be any file.
func (t *Targets) MayRename(file string) bool { return t.renamed.has(file) }

// renamedTargets returns patterns for the targets that have a variable in their name, for any value of it.
func (p *parser) renamedTargets() (patterns []string) {
	var lists []string
	for _, r := range p.rules {
		if usesVariable(r.targets) {
			lists = append(lists, r.targets)
		}
	}
	p.remaining = maxExpansion * p.size
	p.overridden = true
	for _, word := range p.words(lists) {
		patterns = append(patterns, patternOf(word))
	}
	p.overridden = false
	return patterns
}
