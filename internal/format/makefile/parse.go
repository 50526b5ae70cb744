package makefile

import (
	"slices"
	"strings"
)

// maxExpansion limits the text that the variables of a Makefile expand to, as a multiple of its size.
const maxExpansion = 16

// maxDepth limits the nesting of references.
const maxDepth = 20

// opaque are the directives that add rules which are not in the text, or that move targets to other directories.
var opaque = []string{"include", "-include", "sinclude", "load", "vpath", "VPATH", ".RECIPEPREFIX"}

// messages are the functions that expand to nothing.
var messages = []string{"$(info", "$(warning", "$(error"}

// parser reads GNU make's syntax. It takes both branches of each conditional.
type parser struct {
	// values has every value that a variable is assigned anywhere.
	values map[string][]string
	// targets are not expanded yet.
	targets []string
	// remaining is the number of bytes that may still be expanded.
	remaining int
}

// parse returns patterns for the targets of a Makefile, relative to its directory.
func parse(text string) (patterns []string) {
	p := parser{values: map[string][]string{}, remaining: maxExpansion * len(text)}
	text = strings.NewReplacer("\\\r\n", " ", "\\\n", " ").Replace(text)
	for line := range strings.Lines(text) {
		p.line(line)
	}
	for _, targets := range p.targets {
		for word := range strings.FieldsSeq(p.expand(targets, 0)) {
			patterns = append(patterns, patternsOf(word)...)
		}
	}
	return patterns
}

func (p *parser) line(line string) {
	if strings.HasPrefix(line, "\t") { // a recipe
		return
	}
	line, _, _ = strings.Cut(line, "#")
	at := indexOutsideReferences(line, ":=")
	left, right := line, ""
	if at >= 0 {
		left, right = line[:at], line[at:]
	}
	words := strings.Fields(strings.TrimRight(left, "+?!"))
	switch {
	case len(words) == 0:
	case slices.Contains(opaque, words[0]), strings.Contains(line, "$(eval"), strings.Contains(line, "${eval"):
		p.targets = append(p.targets, anyText)
	case strings.HasPrefix(strings.TrimLeft(right, ":"), "="):
		name, value := words[len(words)-1], strings.TrimLeft(right, ":")[1:]
		if strings.HasSuffix(left, "!") { // the output of a command
			value = anyText
		}
		p.values[name] = append(p.values[name], strings.TrimSpace(value))
	case at >= 0:
		p.targets = append(p.targets, strings.TrimSuffix(left, "&"))
	case strings.HasPrefix(words[0], "$") && !slices.Contains(messages, words[0]): // it may expand to a rule
		p.targets = append(p.targets, anyText)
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

// expand replaces the references in a text.
func (p *parser) expand(text string, depth int) string {
	p.remaining -= len(text) + 1
	if depth > maxDepth || p.remaining < 0 {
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
		out.WriteString(p.reference(rest[1:1+end], depth+1))
		text = rest[end+2:]
	}
}

// reference expands the text between the parentheses of one reference.
func (p *parser) reference(text string, depth int) string {
	if arguments, ok := strings.CutPrefix(text, "patsubst "); ok {
		if parts := strings.SplitN(arguments, ",", 3); len(parts) == 3 {
			return anyText + p.expand(strings.TrimSpace(parts[1]), depth)
		}
	}
	if _, substitution, ok := strings.Cut(text, ":"); ok && !strings.Contains(text, " ") { // as in $(SOURCES:.c=.o)
		_, replacement, _ := strings.Cut(substitution, "=")
		return anyText + p.expand(replacement, depth)
	}
	values, known := p.values[text]
	if !known || p.remaining < 0 { // a function, a variable of the environment, or too much text
		return anyText
	}
	expansion := p.expand(strings.Join(values, " "), depth)
	if len(values) > 1 { // each value may be joined to the text around the reference
		return strings.ReplaceAll(anyText+expansion+anyText, " ", anyText+" "+anyText)
	}
	return expansion
}

var wildcards = strings.NewReplacer("%", anyText, "?", anyText)

// patternsOf converts one expanded target.
func patternsOf(word string) []string {
	if strings.ContainsAny(word, `[\(`) || strings.HasPrefix(word, "/") {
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
