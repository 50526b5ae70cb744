package manifest

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"skerry.internal/internal/format/units"
)

// reader goes through the nodes of a manifest and notes what is wrong with them.
type reader struct {
	file     string
	problems []Problem
}

const maxProblems = 50 // of one manifest: after that many, more are no help

func (r *reader) fail(n *yaml.Node, format string, args ...any) {
	if len(r.problems) < maxProblems {
		r.problems = append(r.problems, Problem{File: r.file, Line: n.Line, Detail: bound(fmt.Sprintf(format, args...), maxDetail)})
	}
}

const maxDetail = 600 // bytes of a message

// clip bounds what of others' text goes into a message.
func clip(s string) string { return bound(s, 160) }

func bound(s string, most int) string {
	if len(s) > most {
		s = s[:most] + "..."
	}
	return strings.ToValidUTF8(s, "?")
}

var yamlLine = regexp.MustCompile(`^yaml: line ([0-9]+): `)

// document is the one document of a file; nil: there is a problem.
func (r *reader) document(data []byte) *yaml.Node {
	dec := yaml.NewDecoder(bytes.NewReader(data))
	var doc, next yaml.Node
	err := dec.Decode(&doc)
	if err == nil {
		if err = dec.Decode(&next); err == nil {
			err = errors.New("more than one document")
		} else if errors.Is(err, io.EOF) {
			err = nil
		}
	} else if errors.Is(err, io.EOF) {
		err = errors.New("the file is empty")
	}
	if err != nil {
		at, text := yaml.Node{}, err.Error()
		if m := yamlLine.FindStringSubmatch(text); m != nil {
			at.Line, _ = strconv.Atoi(m[1])
			text = text[len(m[0]):]
		}
		r.fail(&at, "%s", strings.TrimPrefix(text, "yaml: "))
		return nil
	}
	if len(doc.Content) != 1 {
		r.fail(&doc, "the file is empty")
		return nil
	}
	if n := aliasIn(&doc); n != nil {
		r.fail(n, "aliases (*%s) are not taken; write the value out", clip(n.Value))
		return nil
	}
	return doc.Content[0]
}

// aliasIn finds an alias. A few of them can stand for more than memory holds.
func aliasIn(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n
	}
	for _, child := range n.Content {
		if found := aliasIn(child); found != nil {
			return found
		}
	}
	return nil
}

// fields say what reads the value of each key.
type fields map[string]func(*yaml.Node)

// object reads a mapping, whose keys are all known and stand once.
func (r *reader) object(n *yaml.Node, known fields, required ...string) {
	if n.Kind != yaml.MappingNode {
		r.fail(n, "want keys and values, such as %s: ...", first(required, known))
		return
	}
	seen := map[string]bool{}
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, value := n.Content[i], n.Content[i+1]
		read := known[key.Value]
		switch {
		case key.Kind != yaml.ScalarNode || read == nil:
			r.fail(key, "unknown key %q; there are %s", clip(key.Value), strings.Join(keys(known), ", "))
		case seen[key.Value]:
			r.fail(key, "%s stands twice", key.Value)
		default:
			read(value)
		}
		seen[key.Value] = true
	}
	for _, name := range required {
		if !seen[name] {
			r.fail(n, "%s is missing", name)
		}
	}
}

func keys(known fields) []string { return slices.Sorted(maps.Keys(known)) }

func first(required []string, known fields) string {
	return append(slices.Clone(required), keys(known)...)[0]
}

// list reads the items of a sequence.
func (r *reader) list(n *yaml.Node, item func(*yaml.Node)) {
	if n.Kind != yaml.SequenceNode {
		r.fail(n, "want a list")
		return
	}
	for _, child := range n.Content {
		item(child)
	}
}

// scalar is the text of a value that is neither a list nor a mapping nor null.
func (r *reader) scalar(n *yaml.Node) (string, bool) {
	switch {
	case n.Kind != yaml.ScalarNode || n.Tag == "!!null":
		r.fail(n, "want a value")
	case strings.ContainsRune(n.Value, 0) || !utf8.ValidString(n.Value):
		r.fail(n, "want text")
	default:
		return n.Value, true
	}
	return "", false
}

// text reads a value that matches a pattern; nil: any that is not empty.
func (r *reader) text(to *string, pattern *regexp.Regexp) func(*yaml.Node) {
	return func(n *yaml.Node) {
		s, ok := r.scalar(n)
		switch {
		case !ok:
		case pattern == nil && strings.TrimSpace(s) == "":
			r.fail(n, "the value is empty")
		case pattern != nil && !pattern.MatchString(s):
			r.fail(n, "%q does not match %s", clip(s), pattern)
		default:
			*to = s
		}
	}
}

func (r *reader) texts(to *[]string, pattern *regexp.Regexp) func(*yaml.Node) {
	return func(n *yaml.Node) {
		r.list(n, func(item *yaml.Node) {
			var s string
			r.text(&s, pattern)(item)
			*to = append(*to, s)
		})
	}
}

func (r *reader) flag(to *bool) func(*yaml.Node) {
	return func(n *yaml.Node) {
		if s, ok := r.scalar(n); ok && s != "true" && s != "false" {
			r.fail(n, "%q is neither true nor false", clip(s))
		} else {
			*to = s == "true"
		}
	}
}

func (r *reader) number(to *int, least, most int) func(*yaml.Node) {
	return func(n *yaml.Node) {
		s, ok := r.scalar(n)
		if !ok {
			return
		}
		i, err := strconv.Atoi(s)
		if err != nil || i < least || i > most {
			r.fail(n, "%q is not a number from %d to %d", clip(s), least, most)
			return
		}
		*to = i
	}
}

func (r *reader) duration(to *time.Duration, least, most time.Duration) func(*yaml.Node) {
	return func(n *yaml.Node) {
		s, ok := r.scalar(n)
		if !ok {
			return
		}
		d, err := units.ParseDuration(s)
		if err != nil || d < least || d > most {
			r.fail(n, "%q is not a duration from %s to %s, such as 90s, 1h30m or 7d", clip(s), least, most)
			return
		}
		*to = d
	}
}

func (r *reader) size(to *uint64) func(*yaml.Node) {
	return func(n *yaml.Node) {
		s, ok := r.scalar(n)
		if !ok {
			return
		}
		bytes, err := units.ParseSize(s)
		if err != nil || bytes < 0 {
			r.fail(n, "%q is not a size such as 512MiB or 32GiB", clip(s))
			return
		}
		*to = uint64(bytes)
	}
}
