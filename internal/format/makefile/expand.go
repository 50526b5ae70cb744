package makefile

import (
	"slices"
	"strings"
)

// maxDepth limits the nesting of references.
const maxDepth = 20

// alternativeCost is the number of bytes that each alternative of a word counts for in addition.
const alternativeCost = 16

// noFile is a text that no file's name contains.
const noFile = "\x00"

// place is where a text is expanded.
type place struct {
	depth int
	// joined is set if the text is only a part of a word.
	joined bool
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

// cutOutsideReferences is strings.Cut at the first of some characters that is outside parentheses and braces.
func cutOutsideReferences(text, chars string) (before, after string, found bool) {
	if i := indexOutsideReferences(text, chars); i >= 0 {
		return text[:i], text[i+1:], true
	}
	return text, "", false
}

// usesVariable reports whether a text refers to a variable, as opposed to a function such as $(wildcard *.csv).
func usesVariable(text string) bool {
	for _, reference := range strings.Split(text, "$")[1:] {
		end := strings.IndexAny(reference, " \t:)}")
		isCall := end > 1 && strings.ContainsRune(" \t", rune(reference[end]))
		if !isCall {
			return true
		}
	}
	return false
}

// unknown returns the text that stands for what only make could compute.
func (p *parser) unknown() string {
	if p.onlyCertain {
		return noFile
	}
	return anyText
}

// spend reports whether so many more bytes may be expanded.
func (p *parser) spend(bytes int) bool {
	p.remaining -= bytes
	return p.remaining >= 0
}

// expand returns all words that a text may expand to.
func (p *parser) expand(text string, at place) string {
	at.joined = false
	var out strings.Builder
	for text != "" {
		var word string
		word, text, _ = cutOutsideReferences(text, " \t\r\n")
		for _, alternative := range p.alternatives(word, at) {
			if alternative != "" && out.Len() > 0 {
				out.WriteByte(' ')
			}
			out.WriteString(alternative)
		}
		if p.remaining < 0 {
			return out.String() + " " + p.unknown()
		}
	}
	return out.String()
}

// alternatives returns the texts that a text may expand to.
func (p *parser) alternatives(text string, at place) []string {
	if at.depth > maxDepth || !p.spend(len(text)+1) {
		return []string{p.unknown()}
	}
	all, whole := []string{""}, text
	for {
		before, rest, found := strings.Cut(text, "$")
		all = p.concatenate(all, []string{before})
		if !found {
			return all
		}
		if !strings.HasPrefix(rest, "(") && !strings.HasPrefix(rest, "{") { // a variable of one letter
			return []string{p.unknown()}
		}
		reference, after, closed := cutOutsideReferences(rest[1:], ")}")
		if !closed {
			return []string{p.unknown()}
		}
		if before == "" && strings.HasPrefix(after, "/") && p.variables.isFromEnvironment(reference) {
			p.usedOutsideDir = true
		}
		isPart := len(reference)+len("$()") < len(whole)
		all = p.concatenate(all, p.reference(reference, place{at.depth + 1, at.joined || isPart}))
		text = after
	}
}

// concatenate returns each of left followed by each of right.
func (p *parser) concatenate(left, right []string) (all []string) {
	switch {
	case slices.Equal(left, []string{""}):
		return right
	case slices.Equal(right, []string{""}):
		return left
	}
	for _, l := range left {
		for _, r := range right {
			if !p.spend(len(l) + len(r) + alternativeCost) {
				return []string{p.unknown()}
			}
			all = append(all, l+r)
		}
	}
	return all
}

// reference returns the alternatives for the text between the parentheses of one reference.
func (p *parser) reference(text string, at place) []string {
	function, arguments, isCall := cutOutsideReferences(text, " \t")
	first, rest, _ := cutOutsideReferences(arguments, ",")
	second, third, _ := cutOutsideReferences(rest, ",")
	name, substitution, isSubstitution := cutOutsideReferences(text, ":")
	switch {
	case isCall && function == "wildcard":
		return p.list(p.expand(arguments, at), at)
	case isCall && function == "patsubst":
		return p.substitute(third, first, second, at)
	case isCall && function == "addprefix":
		return p.substitute(rest, "%", first+"%", at)
	case isCall && function == "addsuffix":
		return p.substitute(rest, "%", "%"+strings.TrimSpace(first), at)
	case isCall:
		return []string{p.unknown()}
	case isSubstitution: // as in $(SOURCES:.c=.o)
		from, to, _ := cutOutsideReferences(substitution, "=")
		if !strings.Contains(from, "%") {
			from, to = "%"+from, "%"+to
		}
		return p.substitute("$("+name+")", from, to, at)
	}
	return p.variable(text, at)
}

func (p *parser) variable(name string, at place) (all []string) {
	if p.expanding[name] || !p.spend(len(p.variables.computed)) {
		return []string{p.unknown()}
	}
	p.expanding[name] = true
	defer delete(p.expanding, name)
	values := p.variables.possible(name)
	if p.onlyCertain {
		values = p.variables.certain(name)
	}
	if !at.joined || p.variables.appended[name] {
		return p.list(p.expand(strings.Join(values, " "), at), at)
	}
	for _, value := range values {
		all = append(all, p.alternatives(value, at)...)
		if !p.spend(alternativeCost) {
			return []string{p.unknown()}
		}
	}
	return all
}

// list returns the alternatives for an unknown selection of some words. Each of those may be joined
// to the text before the list, to the text after it, to both or to neither.
func (p *parser) list(words string, at place) (all []string) {
	if !at.joined {
		return []string{words}
	}
	all = []string{""}
	for word := range strings.FieldsSeq(words) {
		if !p.spend(4*len(word) + alternativeCost) {
			return []string{p.unknown()}
		}
		all = append(all, word, word+" "+word+" "+word)
	}
	return all
}

// substitute is make's patsubst. Its result also covers other words, which make's command line may put into the list.
func (p *parser) substitute(list, from, to string, at place) []string {
	var out strings.Builder
	from = p.expand(from, at)
	prefix, suffix, _ := strings.Cut(from, "%")
	to = p.expand(to, at)
	out.WriteString(strings.ReplaceAll(to, "%", p.unknown()))
	for word := range strings.FieldsSeq(p.expand(list, at)) {
		stem, hasPrefix := strings.CutPrefix(word, prefix)
		stem, hasSuffix := strings.CutSuffix(stem, suffix)
		isKnown := !strings.Contains(word, anyText) && !strings.ContainsAny(from, anyText+" ")
		switch {
		case !p.spend(len(from) + len(word)*strings.Count(to, "%") + len(to)):
			return []string{p.unknown()}
		case hasPrefix && hasSuffix:
			out.WriteString(" " + strings.ReplaceAll(to, "%", stem))
		case isKnown:
			out.WriteString(" " + word)
		}
	}
	return p.list(out.String(), at)
}
