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

// maxDepth limits the nesting of references.
const maxDepth = 20

// maxIncludes limits the files that one Makefile includes.
const maxIncludes = 200

// opaque are the directives that add rules which are not in the text, or that move targets to other directories.
var opaque = []string{"load", "vpath", "VPATH", ".RECIPEPREFIX"}

// includes are the directives that read other files.
var includes = []string{"include", "-include", "sinclude"}

// ruleless are the suffixes of included files that add no targets: a compiler's lists of headers, and variables.
var ruleless = []string{".d", ".env"}

// messages are the functions that expand to nothing.
var messages = []string{"$(info", "$(warning", "$(error"}

// parser reads GNU make's syntax. It takes both branches of each conditional.
type parser struct {
	// read returns the text of an included file.
	read     func(file string) (string, error)
	included map[string]bool
	// values has every value that a variable is assigned anywhere.
	values map[string][]string
	// targets and prerequisites are not expanded yet.
	targets, prerequisites []string
	// rules has those of them that are in the text, in pairs.
	rules []rule
	// phony has the unexpanded words that are declared to be no files.
	phony map[string]bool
	// size is the number of bytes that were read, and remaining the number that may still be expanded.
	size, remaining int
}

// rule has the two unexpanded lists of one rule.
type rule struct{ targets, prerequisites string }

// rules has patterns for the files in a Makefile's rules, relative to its directory.
type rules struct {
	targets, prerequisites []string
	parser                 *parser
}

func parse(text string, read func(file string) (string, error)) rules {
	p := &parser{read: read, included: map[string]bool{}, values: map[string][]string{}, phony: map[string]bool{}}
	p.file(text)
	r := rules{parser: p, targets: p.patterns(p.targets)}
	r.prerequisites = p.patterns(p.prerequisites)
	return r
}

func (p *parser) patterns(lists []string) (patterns []string) {
	seen := map[string]bool{}
	for _, list := range lists {
		if p.phony[strings.TrimSpace(list)] {
			continue
		}
		for word := range strings.FieldsSeq(p.expand(list, place{})) {
			if p.phony[word] || seen[word] {
				continue
			}
			seen[word] = true
			patterns = append(patterns, patternsOf(word)...)
		}
	}
	return patterns
}

func (p *parser) file(text string) {
	p.size += len(text)
	p.remaining += maxExpansion * len(text)
	text = strings.TrimPrefix(text, "\uFEFF")
	text = strings.NewReplacer("\\\r\n", " ", "\\\n", " ").Replace(text)
	for line := range strings.Lines(text) {
		p.line(line)
	}
}

func (p *parser) line(line string) {
	line, _, _ = strings.Cut(line, "#")
	at := indexOutsideReferences(line, ":=")
	left, right := line, ""
	if at >= 0 {
		left, right = line[:at], strings.TrimLeft(line[at:], ":")
	}
	words := strings.Fields(strings.TrimRight(left, "+?!"))
	value, isAssignment := strings.CutPrefix(right, "=")
	if len(words) == 0 {
		return
	}
	if strings.HasPrefix(line, "\t") { // a recipe, or an indented line of a conditional
		switch {
		case isAssignment && len(words) == 1:
			p.assign(words[0], left, value)
		case at < 0 && slices.Contains(includes, words[0]):
			p.include(words[0], strings.Join(words[1:], " "))
		}
		return
	}
	switch {
	case slices.Contains(opaque, words[0]), strings.Contains(line, "$(eval"), strings.Contains(line, "${eval"):
		p.addUnknownRules()
	case isAssignment:
		p.assign(words[len(words)-1], left, value)
	case words[0] == ".PHONY":
		p.phony[strings.TrimSpace(right)] = true
		for word := range strings.FieldsSeq(right) {
			p.phony[word] = true
		}
	case at >= 0:
		prerequisites, _, _ := strings.Cut(right, ";")
		r := rule{strings.TrimSuffix(left, "&"), prerequisites}
		p.rules = append(p.rules, r)
		p.targets = append(p.targets, r.targets)
		p.prerequisites = append(p.prerequisites, r.prerequisites)
	case slices.Contains(includes, words[0]):
		p.include(words[0], strings.Join(words[1:], " "))
	case strings.HasPrefix(words[0], "$") && !slices.Contains(messages, words[0]): // it may expand to a rule
		p.addUnknownRules()
	}
}

// addUnknownRules stands for rules that only make can read.
func (p *parser) addUnknownRules() {
	p.targets = append(p.targets, anyText)
	p.prerequisites = append(p.prerequisites, anyText)
}

// assign takes the text before the equals sign as left.
func (p *parser) assign(name, left, value string) {
	p.values[name] = append(p.values[name], strings.TrimSpace(value))
	isCommand, isDefault := strings.HasSuffix(left, "!"), strings.HasSuffix(left, "?")
	if isCommand || isDefault {
		p.values[name] = append(p.values[name], anyText)
	}
}

func (p *parser) include(directive, files string) {
	for file := range strings.FieldsSeq(p.expand(files, place{})) {
		suffix := path.Ext(strings.TrimRight(file, anyText))
		if suffix == ".d" {
			p.prerequisites = append(p.prerequisites, anyText)
		}
		if p.included[file] || slices.Contains(ruleless, suffix) {
			continue
		}
		p.included[file] = true
		if strings.ContainsAny(file, anyText+`?[\~`) || path.IsAbs(file) || len(p.included) > maxIncludes {
			p.addUnknownRules()
			continue
		}
		text, err := p.read(file)
		isOptional := directive != "include"
		switch {
		case err == nil:
			p.file(text)
		case !isOptional || !errors.Is(err, fs.ErrNotExist):
			p.addUnknownRules()
		}
	}
}

// indexOutsideReferences is strings.IndexAny for the text outside parentheses and braces.
func indexOutsideReferences(text, chars string) int {
	depth := 0
	for i := range len(text) {
		switch c := text[i]; {
		case depth == 0 && strings.IndexByte(chars, c) >= 0:
			return i
		case c == '(' || c == '{':
			depth++
		case c == ')' || c == '}':
			depth = max(0, depth-1)
		}
	}
	return -1
}

// place is where a text is expanded.
type place struct {
	depth int
	// joined is set if the text is only a part of a word.
	joined bool
}

// expand replaces the references in a text.
func (p *parser) expand(text string, at place) string {
	p.remaining -= len(text) + 1
	if at.depth > maxDepth || p.remaining < 0 {
		return anyText
	}
	var out strings.Builder
	for {
		before, rest, found := strings.Cut(text, "$")
		out.WriteString(before)
		if !found {
			return out.String()
		}
		end := -1
		if strings.HasPrefix(rest, "(") || strings.HasPrefix(rest, "{") {
			end = indexOutsideReferences(rest[1:], ")}")
		}
		if end < 0 { // a variable of one letter, or an error
			return anyText
		}
		text = rest[end+2:]
		joinedBefore := out.Len() > 0 && !isSpace(out.String()[out.Len()-1])
		joinedAfter := text != "" && !isSpace(text[0])
		out.WriteString(p.reference(rest[1:1+end], place{at.depth + 1, at.joined || joinedBefore || joinedAfter}))
	}
}

func isSpace(c byte) bool { return strings.IndexByte(" \t\r\n", c) >= 0 }

// reference expands the text between the parentheses of one reference.
func (p *parser) reference(text string, at place) string {
	affix := place{depth: at.depth, joined: true}
	function, arguments, _ := strings.Cut(text, " ")
	parts := strings.SplitN(arguments, ",", 3)
	switch {
	case function == "wildcard":
		return p.expand(arguments, at)
	case function == "patsubst" && len(parts) == 3:
		return anyText + p.expand(strings.TrimSpace(parts[1]), affix)
	case function == "addprefix" && len(parts) > 1:
		return p.expand(strings.TrimSpace(parts[0]), affix) + anyText
	case function == "addsuffix" && len(parts) > 1:
		return anyText + p.expand(strings.TrimSpace(parts[0]), affix)
	}
	if _, substitution, ok := strings.Cut(text, ":"); ok && !strings.Contains(text, " ") { // as in $(SOURCES:.c=.o)
		_, replacement, _ := strings.Cut(substitution, "=")
		return anyText + p.expand(replacement, affix)
	}
	values, known := p.values[text]
	if !known || p.remaining < 0 { // a function, a variable of the environment, or too much text
		return anyText
	}
	expansion := p.expand(strings.Join(values, " "), at)
	if len(values) == 1 || !at.joined {
		return expansion
	}
	// Each value may be joined to the text around the reference.
	p.remaining -= len(expansion) + 2*strings.Count(expansion, " ")
	if p.remaining < 0 {
		return anyText
	}
	return strings.ReplaceAll(anyText+expansion+anyText, " ", anyText+" "+anyText)
}

var wildcards = strings.NewReplacer("%", anyText, "?", anyText)

// patternsOf converts one expanded word of a rule.
func patternsOf(word string) []string {
	if strings.HasPrefix(word, "/") {
		return []string{absolute}
	}
	if strings.ContainsAny(word, `[\(`) {
		return []string{anyText}
	}
	pattern := wildcards.Replace(word)
	if strings.Contains(word, "%") && !strings.Contains(word, "/") { // make applies it in every directory
		pattern = anyText + pattern
	}
	if suffixes := strings.Split(word, "."); len(suffixes) == 3 && suffixes[0] == "" { // a suffix rule, such as .c.o
		return []string{pattern, anyText + "." + suffixes[2]}
	}
	return []string{pattern}
}
