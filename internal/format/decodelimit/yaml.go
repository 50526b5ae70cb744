package decodelimit

import (
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"
)

// YAML checks a text before it is parsed into a yaml.Node. It counts each character
// that could start an item or a comment, even in a string, because only a full parser
// can tell. An item is at most three nodes. The parser itself stops at 10,000 levels.
func (l Limits) YAML(text string) *Error {
	if !utf8.ValidString(text) { // the parser would read UTF-16
		return &Error{Limit: "0 bytes that are not UTF-8", Remedy: "save it as UTF-8"}
	}
	items := 0
	for i := range len(text) {
		switch text[i] {
		case ',', '[', '{', '#':
			items++
		case '-', '?', ':':
			if i+1 == len(text) || maySeparate(text[i+1]) {
				items++
			}
		case '%':
			// The parser copies a directive's prefix into every node that uses it.
			if strings.HasPrefix(text[i:], "%TAG") && (i == 0 || text[i-1] != ' ' && maySeparate(text[i-1])) {
				return &Error{Limit: "0 %TAG directives", Remedy: "remove the directive", Offset: i}
			}
		}
		if over := l.check(0, items, i); over != nil {
			return over
		}
	}
	return nil
}

// maySeparate reports whether a byte can be part of white space or of a Unicode line break.
func maySeparate(c byte) bool { return c <= ' ' || c >= utf8.RuneSelf }

// YAMLNode checks a parsed document before it is decoded into Go values, which expands
// its aliases. Each node is an item, and so is each 64 bytes of text.
func (l Limits) YAMLNode(n *yaml.Node) *Error {
	return l.yamlNode(n, 0, new(int))
}

func (l Limits) yamlNode(n *yaml.Node, depth int, items *int) *Error {
	*items += 1 + len(n.Value)/64
	if over := l.check(depth, *items, 0); over != nil {
		return over
	}
	if n.Alias != nil {
		return l.yamlNode(n.Alias, depth, items)
	}
	seen := map[string]int{}
	for i, child := range n.Content {
		if n.Kind == yaml.MappingNode && i%2 == 0 {
			// The decoder formats an error for every pair of equal keys.
			*items += seen[child.Value] * (1 + len(child.Value)/64)
			seen[child.Value]++
		}
		if over := l.yamlNode(child, depth+1, items); over != nil {
			return over
		}
	}
	return nil
}
