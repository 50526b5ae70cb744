package makefile

import (
	"slices"
	"strings"
)

// rules has patterns for the files in a Makefile's rules, relative to its directory.
type rules struct {
	targets, prerequisites []string
	// inputs has the prerequisites without those of goals.
	inputs []string
	parser *parser
}

func parse(text string, read func(file string) (string, error)) (r rules) {
	p := newParser(read)
	p.file(text)
	r.parser = p
	for _, word := range p.words(p.targets) {
		r.addTarget(word, p.suffixes[word])
	}
	p.usedOutsideDir = false
	prerequisites := p.words(p.prerequisites)
	if p.usedOutsideDir {
		prerequisites = append(prerequisites, absolute)
	}
	r.targets = append(r.targets, p.builtAbove(prerequisites, r.targets)...)
	for _, word := range prerequisites {
		r.prerequisites = append(r.prerequisites, patternOf(word))
	}
	p.remaining = maxExpansion * p.size
	for _, word := range p.words(p.inputLists()) {
		r.inputs = append(r.inputs, patternOf(word))
	}
	if p.usedOutsideDir {
		r.inputs = append(r.inputs, absolute)
	}
	return r
}

// inputLists returns the lists of prerequisites without those of goals. A goal is a target that is no file: a phony one, or "all" without a recipe.
func (p *parser) inputLists() (lists []string) {
	ofGoals := map[string]int{}
	for _, r := range p.rules {
		target := strings.TrimSpace(r.targets)
		isPlainAll := target == "all" && !r.hasRecipe
		if isPlainAll || p.phony[target] {
			ofGoals[r.prerequisites]++
		}
	}
	for _, list := range p.prerequisites {
		if ofGoals[list] == 0 {
			lists = append(lists, list)
		} else {
			ofGoals[list]--
		}
	}
	return lists
}

// words expands some lists, and leaves out repeated and phony words.
func (p *parser) words(lists []string) (words []string) {
	seen := map[string]bool{}
	for _, list := range lists {
		if p.phony[strings.TrimSpace(list)] {
			continue
		}
		for word := range strings.FieldsSeq(p.expand(list, place{})) {
			if !p.phony[word] && !seen[word] {
				words = append(words, word)
			}
			seen[word] = true
		}
	}
	return words
}

// addTarget adds one expanded word. isSuffix says that .SUFFIXES lists it.
func (r *rules) addTarget(word string, isSuffix bool) {
	r.targets = append(r.targets, patternOf(word))
	switch parts := strings.Split(word, "."); {
	case isSuffix: // a rule such as .in builds any file from one with that suffix
		r.targets = append(r.targets, anyText)
		r.prerequisites = append(r.prerequisites, anyText+word)
	case len(parts) == 3 && parts[0] == "" && !strings.Contains(word, "/"): // a suffix rule, such as .c.o
		r.targets = append(r.targets, anyText+"."+parts[2])
		r.prerequisites = append(r.prerequisites, anyText+"."+parts[1])
	}
}

// builtAbove returns the prerequisites outside the Makefile's directory to which one of its pattern rules, or make's rule for objects, applies.
func (p *parser) builtAbove(prerequisites, targets []string) (built []string) {
	anywhere, size := [][]string{{"", ".o"}}, 0
	for _, target := range targets {
		if strings.HasPrefix(target, anyText) && !matchesAll(target) && len(anywhere) < maxPatterns {
			anywhere = append(anywhere, strings.Split(target, anyText))
			size += len(target)
		}
	}
	for _, word := range prerequisites {
		switch {
		case !strings.HasPrefix(word, "../") || strings.Contains(word, "%"):
		case !p.spend(size):
			return append(built, anyText)
		case slices.ContainsFunc(anywhere, func(parts []string) bool { return matches(parts, word) }):
			built = append(built, patternOf(word))
		}
	}
	return built
}

var wildcards = strings.NewReplacer("%", anyText, "?", anyText)

// patternOf converts one expanded word of a rule.
func patternOf(word string) string {
	switch {
	case isAbsolute(word):
		return absolute
	case strings.ContainsAny(word, `[\(`):
		return anyText
	case strings.Contains(word, "%") && !strings.Contains(word, "/"): // make applies it in every directory
		return anyText + wildcards.Replace(word)
	}
	return wildcards.Replace(word)
}

func isAbsolute(word string) bool {
	return strings.HasPrefix(word, "/") || strings.HasPrefix(word, "~/")
}
