package manifest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"
)

// Limits of a config beside its size.
const (
	maxDepth  = 64
	maxValues = 100_000
)

// decode reads one JSON text. It refuses what another reader could understand
// differently than the schema's check did: keys that stand twice, and text that is
// no Unicode.
func decode(data []byte) (any, *ConfigError) {
	if !utf8.Valid(data) {
		return nil, refuse(configField, ReasonNotJSON, "save the config as UTF-8", "the config is not UTF-8")
	}
	var whole json.RawMessage
	if err := json.Unmarshal(data, &whole); err != nil {
		at := int64(len(data))
		if syntax := (*json.SyntaxError)(nil); errors.As(err, &syntax) {
			at = syntax.Offset
		}
		return nil, refuse(configField, ReasonNotJSON, "correct the JSON there", "%s: %v", place(data, at), err)
	}
	d := decoder{data: data, dec: json.NewDecoder(bytes.NewReader(data))}
	return d.value("", 0)
}

// place is a line and column, from 1, of an offset behind a byte.
func place(data []byte, offset int64) string {
	before := data[:min(max(offset-1, 0), int64(len(data)))]
	line := bytes.Count(before, []byte("\n")) + 1
	column := utf8.RuneCount(before[bytes.LastIndexByte(before, '\n')+1:]) + 1
	return fmt.Sprintf("line %d, column %d", line, column)
}

// decoder walks through text that is known to be JSON.
type decoder struct {
	data   []byte
	dec    *json.Decoder
	values int
}

func (d *decoder) here() string { return place(d.data, d.dec.InputOffset()) }

func (d *decoder) value(at string, depth int) (any, *ConfigError) {
	if d.values++; d.values > maxValues || depth > maxDepth {
		return nil, refuse(configField+at, ReasonTooLarge, "make the config simpler",
			"the config has more than %d values, or more than %d levels", maxValues, maxDepth)
	}
	token, err := d.dec.Token()
	if err != nil {
		return nil, refuse(configField+at, ReasonNotJSON, "use a number of the usual size", "%s: %v", d.here(), err)
	}
	switch token {
	case json.Delim('{'):
		return d.object(at, depth)
	case json.Delim('['):
		out := []any{}
		for d.dec.More() {
			v, err := d.value(at+"/"+strconv.Itoa(len(out)), depth+1)
			if err != nil {
				return nil, err
			}
			out = append(out, v)
		}
		_, _ = d.dec.Token() // the end, as the text is JSON
		return out, nil
	}
	if text, ok := token.(string); ok {
		return token, d.text(at, text)
	}
	return token, nil
}

func (d *decoder) object(at string, depth int) (any, *ConfigError) {
	out := map[string]any{}
	for d.dec.More() {
		token, _ := d.dec.Token()
		key, _ := token.(string)
		field := at + "/" + escape(clip(key)) // every value below has a copy
		if err := d.text(field, key); err != nil {
			return nil, err
		}
		if _, twice := out[key]; twice {
			return nil, refuse(configField+field, ReasonTwice, "remove one of them", "%s: the key %q stands twice", d.here(), clip(key))
		}
		v, err := d.value(field, depth+1)
		if err != nil {
			return nil, err
		}
		out[key] = v
	}
	_, _ = d.dec.Token()
	return out, nil
}

// text refuses halves of surrogate pairs, which the library replaces.
func (d *decoder) text(at, s string) *ConfigError {
	if !strings.ContainsRune(s, utf8.RuneError) {
		return nil
	}
	return refuse(configField+at, ReasonNotJSON, "write the character itself", "%s: text with a character that is none", d.here())
}

var escaper = strings.NewReplacer("~", "~0", "/", "~1")

// escape makes a step of a JSON pointer.
func escape(step string) string { return escaper.Replace(step) }

// lookUp finds what a JSON pointer leads to.
func lookUp(value any, pointer string) (any, bool) {
	if pointer == "" {
		return value, true
	}
	for step := range strings.SplitSeq(pointer[1:], "/") {
		step = strings.ReplaceAll(strings.ReplaceAll(step, "~1", "/"), "~0", "~")
		found := false
		switch v := value.(type) {
		case map[string]any:
			value, found = v[step]
		case []any:
			if i, err := strconv.Atoi(step); err == nil && i >= 0 && i < len(v) {
				value, found = v[i], true
			}
		}
		if !found {
			return nil, false
		}
	}
	return value, true
}

var integer = regexp.MustCompile(`^-?(0|[1-9][0-9]*)$`)

// appendJSON writes a node of YAML as JSON, with its keys in their order.
func appendJSON(out []byte, n *yaml.Node) ([]byte, error) {
	var err error
	switch n.Kind {
	case yaml.MappingNode:
		out = append(out, '{')
		for i := 0; i+1 < len(n.Content) && err == nil; i += 2 {
			if i > 0 {
				out = append(out, ',')
			}
			name, _ := json.Marshal(n.Content[i].Value)
			out = append(append(out, name...), ':')
			out, err = appendJSON(out, n.Content[i+1])
		}
		return append(out, '}'), err
	case yaml.SequenceNode:
		out = append(out, '[')
		for i := 0; i < len(n.Content) && err == nil; i++ {
			if i > 0 {
				out = append(out, ',')
			}
			out, err = appendJSON(out, n.Content[i])
		}
		return append(out, ']'), err
	}
	var v any = n.Value
	switch tag := n.ShortTag(); {
	case tag == "!!int" && integer.MatchString(n.Value):
		v = json.Number(n.Value)
	case tag == "!!int", tag == "!!float", tag == "!!bool", tag == "!!null":
		err = n.Decode(&v)
	}
	text, wrong := json.Marshal(v)
	if err = errors.Join(err, wrong); err != nil {
		return out, fmt.Errorf("line %d: %w", n.Line, err)
	}
	return append(out, text...), nil
}
