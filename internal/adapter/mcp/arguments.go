package mcp

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"skerry.internal/internal/format/decodelimit"
	"skerry.internal/proto/problem"
)

// defaultChoice is the value of an optional enum that means "absent", for models that
// must fill every parameter.
const defaultChoice = "default"

// foldName makes script_path and scriptPath equal.
func foldName(name string) string {
	return strings.ToLower(strings.ReplaceAll(strings.ReplaceAll(name, "_", ""), "-", ""))
}

// arguments returns the given values by parameter name, in their canonical form and
// without those that mean "absent".
func arguments(given map[string]json.RawMessage, params []param) (map[string]json.RawMessage, error) {
	values := map[string]json.RawMessage{}
	for _, name := range slices.Sorted(maps.Keys(given)) {
		folded := foldName(name)
		i := slices.IndexFunc(params, func(p param) bool { return foldName(p.name) == folded })
		if i < 0 {
			if len(name) > 64 {
				name = strings.ToValidUTF8(name[:64], "") + "..."
			}
			return nil, problem.Invalid(name, "rename or remove it; this tool takes "+cmp.Or(paramNames(params), "no parameters"), "unknown parameter")
		}
		p := params[i]
		if over := p.measure(given[name]); over != nil {
			return nil, overLimit(p.name, over)
		}
		value := p.canonical(given[name])
		if p.absent(value) {
			continue
		}
		if other := values[p.name]; other != nil && !bytes.Equal(other, value) {
			return nil, problem.Invalid(p.name, "send it once", "is given under two spellings with different values")
		}
		values[p.name] = value
	}
	return values, nil
}

// measure checks a list or an object, which may be encoded in a string.
func (p param) measure(raw json.RawMessage) *decodelimit.Error {
	if kind := p.kind(); kind != reflect.Slice && kind != reflect.Map && kind != reflect.Struct {
		return nil
	}
	if text := ""; raw[0] == '"' && json.Unmarshal(raw, &text) == nil {
		raw = []byte(text)
	}
	return decodelimit.Default.JSON(raw)
}

func overLimit(field string, over *decodelimit.Error) error {
	e := problem.Invalid(field, over.Remedy, "%v", over)
	e.Limit = over.Limit
	return e
}

func (p param) valueType() reflect.Type {
	if p.Type.Kind() == reflect.Pointer {
		return p.Type.Elem()
	}
	return p.Type
}

func (p param) kind() reflect.Kind {
	if p.Type == rawType {
		return reflect.Map
	}
	return p.valueType().Kind()
}

// canonical rewrites the unambiguous forms of a value. It returns others unchanged.
func (p param) canonical(raw json.RawMessage) json.RawMessage {
	switch word := func() string { return strings.ToLower(string(bytes.Trim(raw, `"`))) }; p.kind() {
	case reflect.Bool:
		if w := word(); w == "true" || w == "1" || w == "false" || w == "0" {
			return strconv.AppendBool(nil, w == "true" || w == "1")
		}
	case reflect.String:
		if enum := p.enum(); len(enum) > 0 && slices.Contains(append(enum, defaultChoice), word()) {
			return bytes.ToLower(raw)
		}
	case reflect.Slice:
		if p.Tag.Get("pairs") != "" {
			raw = pairList(raw)
		}
		return canonicalList(raw)
	case reflect.Map, reflect.Struct:
		if text := ""; json.Unmarshal(raw, &text) == nil && strings.HasPrefix(text, "{") && json.Valid([]byte(text)) {
			return []byte(text)
		}
	}
	return raw
}

// pairList turns an object of strings into a list of key=value. It returns other values unchanged.
func pairList(raw json.RawMessage) json.RawMessage {
	var members map[string]string
	if raw[0] != '{' || json.Unmarshal(raw, &members) != nil {
		return raw
	}
	pairs := []string{}
	for _, key := range slices.Sorted(maps.Keys(members)) {
		if strings.Contains(key, "=") {
			return raw
		}
		pairs = append(pairs, key+"="+members[key])
	}
	list, _ := json.Marshal(pairs) // strings cannot fail
	return list
}

// canonicalList accepts a list encoded in a string, a single object or word, and
// integers as items. Text with spaces or commas could be one item or several, and a
// fraction may have lost digits (3.10).
func canonicalList(raw json.RawMessage) json.RawMessage {
	var text string
	var items []json.RawMessage
	switch quoted := raw[0] == '"' && json.Unmarshal(raw, &text) == nil; {
	case quoted && strings.HasPrefix(text, "["):
		if !validUnicode([]byte(text)) || json.Unmarshal([]byte(text), &items) != nil {
			return raw
		}
	case raw[0] == '{', text != "" && !strings.ContainsAny(text, " ,\t\r\n"):
		items = []json.RawMessage{raw}
	case json.Unmarshal(raw, &items) != nil:
		return raw
	}
	for i, item := range items {
		if _, err := strconv.ParseInt(string(item), 10, 64); err == nil {
			items[i] = fmt.Appendf(nil, "%q", item)
		}
	}
	list, _ := json.Marshal(items) // they were parsed above
	return list
}

// absent reports whether a canonical value only fills the parameter's place.
func (p param) absent(raw json.RawMessage) bool {
	switch string(raw) {
	case "null":
		return true
	case `""`, "[]":
		return !p.required
	case "0", "0.0", `"0"`:
		return !p.required && p.limit("min") > 0
	case `"` + defaultChoice + `"`:
		return !p.required && len(p.enum()) > 0
	}
	return !p.required && p.kind() == reflect.Struct && onlyFillers(raw)
}

// onlyFillers reports whether raw is an object without a value of interest.
func onlyFillers(raw json.RawMessage) bool {
	var members map[string]json.RawMessage
	err := json.Unmarshal(raw, &members)
	for _, m := range members {
		if !slices.Contains([]string{`""`, "[]", "{}", "0", "null", "false", `"default"`}, string(m)) {
			return false
		}
	}
	return err == nil
}

// clamps reports whether too large a value means the maximum, as for waits and pages.
func (p param) clamps() bool {
	return p.limit("max") > 0 && (p.name == "wait_ms" || p.name == "limit" || p.Tag.Get("clamp") != "")
}
