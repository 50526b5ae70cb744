package makefile

import (
	"path"
	"slices"
	"strings"
	"unicode"
)

// HasCertainRules reports whether NewerPrerequisites sees all prerequisites of a file.
func (t *Targets) HasCertainRules(file string) bool {
	return !t.allUncertain && !t.uncertain.has(file)
}

// MayShapeRecipes reports whether a file is a build file, or one of them has its base name, as a recipe has its script's.
func (t *Targets) MayShapeRecipes(file string) bool {
	name := path.Base(file)
	return t.opened[file] || IsBuildFile(name) || t.words[name]
}

// addWords notes the parts of a Makefile's text that may be base names.
func (t *Targets) addWords(text string) {
	isSeparator := func(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune(`/'"();:=<>|&,@`, r) }
	for word := range strings.FieldsFuncSeq(text, isSeparator) {
		t.words[word] = true
	}
}

// uncertainTargets returns patterns for the targets that have a prerequisite which only make can compute, or a rule in a conditional.
func (p *parser) uncertainTargets() (patterns []string) {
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
	p.remaining = maxExpansion * p.size
	p.onlyCertain = false
	for _, word := range p.words(lists) {
		patterns = append(patterns, patternOf(word))
	}
	return patterns
}
