package config

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"skerry.internal/internal/format/units"
)

// document checks YAML against the type that it will fill. The library alone
// reads 010 as 8 and 1.5 as 1, and names no key in its errors.
type document struct {
	// lines maps each dotted key to its line.
	lines    map[string]int
	problems []string
}

func (d *document) decode(data []byte, into any) error {
	var root yaml.Node
	dec := yaml.NewDecoder(bytes.NewReader(data))
	if err := dec.Decode(&root); errors.Is(err, io.EOF) {
		return nil
	} else if err != nil {
		return syntaxError(data, err)
	}
	if err := dec.Decode(new(any)); !errors.Is(err, io.EOF) {
		return errors.New("more than one document")
	}
	// This refuses duplicate keys and recursive or excessive aliases.
	if err := root.Decode(new(any)); err != nil {
		return err
	}
	checked := d.check(root.Content[0], reflect.TypeOf(into), "")
	if len(d.problems) > 0 {
		return &yaml.TypeError{Errors: d.problems}
	}
	return checked.Decode(into)
}

// syntaxError adds the causes that are invisible in an editor.
func syntaxError(data []byte, err error) error {
	for i, line := range strings.Split(string(data), "\n") {
		switch {
		case !utf8.ValidString(line):
			return fmt.Errorf("%w; line %d is not UTF-8, so save the file as UTF-8", err, i+1)
		case strings.HasPrefix(strings.TrimLeft(line, " "), "\t"):
			return fmt.Errorf("%w; line %d is indented with a tab, but YAML needs spaces", err, i+1)
		case strings.ContainsAny(line, "\u00a0\uff1a"):
			return fmt.Errorf("%w; line %d has a no-break space or a full-width colon, so retype it", err, i+1)
		}
	}
	return err
}

// check returns a corrected copy of node, which aliases may use for other types.
func (d *document) check(node *yaml.Node, t reflect.Type, key string) *yaml.Node {
	n := *cmp.Or(node.Alias, node)
	n.Content = slices.Clone(n.Content)
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	v := reflect.New(t).Elem()
	var err error
	switch kind := t.Kind(); {
	case n.ShortTag() == "!!null":
	case kind == reflect.Interface || t == reflect.TypeOf(n) || v.Addr().MethodByName("UnmarshalYAML").IsValid():
		err = n.Decode(v.Addr().Interface())
	case isText(v):
		err = checkScalar(&n, v)
	case kind == reflect.Struct || kind == reflect.Map:
		err = d.checkMapping(&n, t, key)
	case kind == reflect.Slice || kind == reflect.Array:
		err = d.checkList(&n, t, key)
	default:
		err = checkScalar(&n, v)
	}
	if err != nil {
		d.problems = append(d.problems, fmt.Sprintf("line %d: %s: %s", node.Line, cmp.Or(key, "the file"), yamlText(err)))
	}
	return &n
}

func (d *document) checkList(n *yaml.Node, t reflect.Type, key string) error {
	if n.Kind != yaml.SequenceNode {
		return errors.New("must be a list, such as [a] or [a, b]")
	}
	for i, item := range n.Content {
		itemKey := fmt.Sprintf("%s[%d]", key, i)
		d.lines[itemKey] = item.Line
		n.Content[i] = d.check(item, t.Elem(), itemKey)
	}
	return nil
}

func (d *document) checkMapping(n *yaml.Node, t reflect.Type, parent string) error {
	if n.Kind != yaml.MappingNode {
		return errors.New(`must consist of "key: value" lines, with a space after the colon`)
	}
	for pair := range slices.Chunk(n.Content, 2) {
		name := cmp.Or(pair[0].Alias, pair[0])
		key, member := strings.TrimPrefix(parent+"."+name.Value, "."), memberType(t, name.Value)
		switch {
		case name.ShortTag() == "!!merge" && pair[1].Kind == yaml.SequenceNode:
			pair[1] = d.check(pair[1], reflect.SliceOf(t), parent)
		case name.ShortTag() == "!!merge":
			pair[1] = d.check(pair[1], t, parent)
		case member == nil && strings.Contains(name.Value, "."):
			d.problems = append(d.problems, fmt.Sprintf("line %d: unknown key %s; nest the parts, as in limits: {memory: 4G}", name.Line, name.Value))
		case member == nil:
			d.problems = append(d.problems, fmt.Sprintf("line %d: unknown key %s in %s (see the configuration reference)", name.Line, name.Value, cmp.Or(parent, "the file")))
		default:
			d.lines[key] = name.Line
			pair[1] = d.check(pair[1], member, key)
		}
	}
	return nil
}

// memberType returns the type of a key in a map or struct, or nil.
func memberType(t reflect.Type, key string) reflect.Type {
	switch t.Kind() {
	case reflect.Pointer:
		return memberType(t.Elem(), key)
	case reflect.Map:
		return t.Elem()
	}
	var inline reflect.Type
	for f := range t.Fields() {
		name, options, _ := strings.Cut(f.Tag.Get("yaml"), ",")
		if strings.Contains(options, "inline") {
			inline = cmp.Or(inline, memberType(f.Type, key))
		} else if f.IsExported() && name != "-" && key == cmp.Or(name, strings.ToLower(f.Name)) {
			return f.Type
		}
	}
	return inline
}

func checkScalar(n *yaml.Node, v reflect.Value) error {
	if n.Kind != yaml.ScalarNode {
		return errors.New("must be a single value; quote it if it has brackets or a colon")
	}
	whole := v.CanInt() || v.CanUint()
	if !isText(v) && (whole || v.CanFloat() || v.Kind() == reflect.Bool) && n.Value != "" {
		n.Value, n.Tag, n.Style = units.Decimal(n.Value), "", 0
		if f, err := strconv.ParseFloat(strings.ReplaceAll(n.Value, "_", ""), 64); whole && err == nil && (f != math.Trunc(f) || f < 0 && v.CanUint()) {
			return setText(v, n.Value)
		}
	}
	if err := n.Decode(v.Addr().Interface()); err != nil {
		return cmp.Or(setText(v, n.Value), err) // setText has the clearer message
	}
	return nil
}

// line returns the line of key or of its nearest parent, or 0.
func (d *document) line(key string) int {
	for key != "" {
		if line, ok := d.lines[key]; ok {
			return line
		}
		key = key[:max(0, strings.LastIndexAny(key, ".["))]
	}
	return 0
}
