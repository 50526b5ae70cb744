package makefile

import (
	"errors"
	"io/fs"
	"path"
	"slices"
	"strings"
)

// maxExpansion limits the text that the variables of a Makefile expand to, as a multiple of its size.
const maxExpansion = 16

// maxIncludes limits the files that one Makefile includes.
const maxIncludes = 200

// headers are the usual prerequisites in the .d files that compilers write.
const headers = "%.h %.hh %.hpp %.hxx %.cuh"

// opaque are the directives that add rules which are not in the text, or that move targets to other directories.
var opaque = []string{"load", "vpath", "VPATH", ".RECIPEPREFIX", ".EXTRA_PREREQS"}

// includes are the directives that read other files.
var includes = []string{"include", "-include", "sinclude"}

// conditions are the directives that begin a conditional.
var conditions = []string{"ifdef", "ifndef", "ifeq", "ifneq"}

// modifiers are the words that can precede an assignment.
var modifiers = []string{"export", "override", "private"}

// messages are the functions that expand to nothing.
var messages = []string{"$(info", "$(warning", "$(error"}

// parser reads GNU make's syntax. It takes both branches of each conditional.
type parser struct {
	// read returns the text of an included file.
	read      func(file string) (string, error)
	included  map[string]bool
	variables variables
	// expanding has the variables whose values are being expanded.
	expanding map[string]bool
	// targets and prerequisites are not expanded yet.
	targets, prerequisites []string
	// rules has those of them that are in the text and outside conditionals, in pairs.
	rules []rule
	// otherTargets has the unexpanded targets that may have prerequisites besides those in rules.
	otherTargets []string
	// onlyCertain makes an expansion leave out the names that are only possible.
	onlyCertain bool
	// phony has the unexpanded words that are declared to be no files, and suffixes has those of .SUFFIXES.
	phony, suffixes map[string]bool
	// usedOutsideDir is set when a path is expanded whose directory comes from the environment, as in $(HOME)/data.
	usedOutsideDir bool
	// inRecipe is set if a line that starts with a tab belongs to a recipe.
	inRecipe bool
	// recipeFollows is set if such a line belongs to the last of rules.
	recipeFollows bool
	// size is the number of bytes that the files count for, and remaining the number that may still be expanded.
	size, remaining int
}

// rule has the two unexpanded lists of one rule.
type rule struct {
	targets, prerequisites string
	hasRecipe              bool
}

func newParser(read func(file string) (string, error)) *parser {
	return &parser{read: read, included: map[string]bool{}, variables: newVariables(), expanding: map[string]bool{},
		phony: map[string]bool{}, suffixes: map[string]bool{}}
}

func (p *parser) file(text string) {
	p.size += len(text) + openCost
	p.remaining += maxExpansion * (len(text) + openCost)
	text = strings.TrimPrefix(text, "\uFEFF")
	text = strings.NewReplacer("\\\r\n", " ", "\\\n", " ", `\#`, anyText).Replace(text)
	for line := range strings.Lines(text) {
		p.line(line)
	}
}

// statement is a line, split at its first colon or equals sign.
type statement struct {
	// words are those before the split. left is their text, and right is the text after the colons.
	words       []string
	left, right string
	isSplit     bool
}

func newStatement(line string) statement {
	s := statement{left: line}
	if at := indexOutsideReferences(line, ":="); at >= 0 {
		s = statement{left: line[:at], right: strings.TrimLeft(line[at:], ":"), isSplit: true}
	}
	s.words = strings.Fields(strings.TrimRight(s.left, "+?!"))
	return s
}

// assignment returns the parts of a statement that is one.
func (s statement) assignment() (name, operator, value string, ok bool) {
	value, ok = strings.CutPrefix(s.right, "=")
	name = strings.TrimRight(s.left, "+?!")
	operator = s.left[len(name):]
	if !strings.Contains(name, "$") {
		name = s.words[len(s.words)-1]
	}
	return strings.TrimSpace(name), operator, value, ok
}

func (p *parser) line(line string) {
	line, _, _ = cutOutsideReferences(line, "#")
	s := newStatement(line)
	if len(s.words) == 0 {
		return
	}
	if p.inRecipe && strings.HasPrefix(line, "\t") {
		if p.recipeFollows {
			p.rules[len(p.rules)-1].hasRecipe = true
		}
		p.recipe(line, s)
		return
	}
	p.recipeFollows = false
	if strings.Contains(line, "$(eval") || strings.Contains(line, "${eval") {
		p.addUnknownRules()
	}
	if p.block(line, s) {
		return
	}
	name, operator, value, isAssignment := s.assignment()
	p.inRecipe = s.isSplit && !isAssignment
	switch first := s.words[0]; {
	case slices.Contains(opaque, first), isAssignment && slices.Contains(opaque, name):
		p.addUnknownRules()
	case isAssignment:
		p.variables.assign(name, operator, value)
	case s.isSplit:
		p.addRule(s)
	case slices.Contains(includes, first):
		p.include(first, strings.Join(s.words[1:], " "))
	case first == "undefine":
		p.variables.add(name, "")
	case strings.HasPrefix(first, "$") && !slices.Contains(messages, first): // it may expand to a rule
		p.addUnknownRules()
	}
}

// block reports whether a line begins, continues or ends a conditional or a definition.
func (p *parser) block(line string, s statement) bool {
	define := slices.IndexFunc(s.words, func(word string) bool { return !slices.Contains(modifiers, word) })
	switch first := s.words[0]; {
	case slices.Contains(conditions, first):
		p.variables.beginBlock(strings.Fields(line))
	case s.isSplit && len(s.words) == 1: // a target or a variable that is named like a directive
		return false
	case first == "else":
		p.variables.beginBranch(strings.Fields(line)[1:])
	case first == "endif", first == "endef":
		p.variables.endBlock()
	case define >= 0 && s.words[define] == "define":
		p.variables.assign(s.words[len(s.words)-1], "", anyText)
		p.variables.beginBlock(nil)
		p.inRecipe = true
	default:
		return false
	}
	return true
}

func (p *parser) addRule(s statement) {
	switch s.words[0] {
	case ".PHONY":
		if !p.variables.inBlock() { // otherwise they can still be files
			p.phony[strings.TrimSpace(s.right)] = true
			addWords(p.phony, s.right)
		}
	case ".SUFFIXES":
		addWords(p.suffixes, s.right)
	default:
		prerequisites, _, hasRecipe := cutOutsideReferences(s.right, ";")
		r := rule{strings.TrimSuffix(s.left, "&"), prerequisites, hasRecipe}
		if !p.variables.inBlock() {
			p.rules = append(p.rules, r)
			p.recipeFollows = true
		} else {
			p.otherTargets = append(p.otherTargets, r.targets)
		}
		p.targets = append(p.targets, r.targets)
		p.prerequisites = append(p.prerequisites, r.prerequisites)
	}
}

func addWords(set map[string]bool, text string) {
	for word := range strings.FieldsSeq(text) {
		set[word] = true
	}
}

// recipe takes an indented line after a rule. That is a statement instead, if the rule is in a branch that make skips.
func (p *parser) recipe(line string, s statement) {
	name, _, value, isAssignment := s.assignment()
	startsLikeAssignment := len(s.words) == 1 || slices.Contains(modifiers, s.words[0])
	switch {
	case runsUnreadMakefile(line):
		p.addUnknownRules()
	case isAssignment && startsLikeAssignment:
		if len(p.variables.values[name]) == 0 {
			p.variables.add(name, anyText)
		}
		p.variables.add(name, value)
	case !s.isSplit && slices.Contains(includes, s.words[0]):
		p.include(s.words[0], strings.Join(s.words[1:], " "))
	}
}

// runsUnreadMakefile reports whether a command runs make -f with a file that Read does not find, or does not expect in that directory.
func runsUnreadMakefile(command string) bool {
	if strings.Contains(command, "MAKEFILE_LIST") { // it runs the same Makefile again
		return false
	}
	inMake, isFile := false, false
	for word := range strings.FieldsSeq(command) {
		isReadForAnyDir := isMakefile(path.Base(word)) && !slices.Contains(defaultNames, path.Base(word))
		isExpected := isReadForAnyDir || slices.Contains(defaultNames, word)
		if isFile && !isExpected {
			return true
		}
		isFileFlag := word == "-f" || word == "--file"
		isFile = inMake && isFileFlag
		switch strings.TrimLeft(word, "@+-") {
		case "$(MAKE)", "${MAKE}", "make":
			inMake = true
		case "&&", "||", "|":
			inMake = false
		}
		inMake = inMake && !strings.HasSuffix(word, ";")
	}
	return false
}

// addUnknownRules stands for rules that only make can read.
func (p *parser) addUnknownRules() {
	p.targets = append(p.targets, anyText)
	p.otherTargets = append(p.otherTargets, anyText)
	p.prerequisites = append(p.prerequisites, anyText)
}

func (p *parser) include(directive, files string) {
	for file := range strings.FieldsSeq(p.expand(files, place{})) {
		suffix := path.Ext(strings.TrimRight(file, anyText))
		if suffix == ".d" { // a compiler's list of headers
			p.prerequisites = append(p.prerequisites, headers, anyText)
			p.otherTargets = append(p.otherTargets, anyText)
		}
		if suffix == ".d" || p.included[file] {
			continue
		}
		p.included[file] = true
		isVague := strings.ContainsAny(file, anyText+`?[\~`) || path.IsAbs(file)
		switch {
		case len(p.included) > maxIncludes, isVague && suffix != ".env":
			p.addUnknownRules()
		case suffix == ".env": // it has only variables, and is not read because they may be secret
			p.variables.forgetValues()
		default:
			p.readIncluded(file, directive != "include")
		}
	}
}

func (p *parser) readIncluded(file string, isOptional bool) {
	text, err := p.read(file)
	switch {
	case err == nil:
		p.file(text)
	case !isOptional || !errors.Is(err, fs.ErrNotExist):
		p.addUnknownRules()
	}
}
