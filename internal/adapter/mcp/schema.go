package mcp

import (
	"cmp"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/google/jsonschema-go/jsonschema"
)

// param is a field of a tool's argument struct. Its tags are:
//
//	json        the name; the parameter is required unless it has omitempty
//	jsonschema  the description
//	min, max    the range of an integer; max also limits characters and items
//	bytes       the maximum size of a string
//	clamp       "1" reduces a larger integer to max; implied for wait_ms and limit
//	config      "1" hides the parameter: only a token's policy can set it
//	type        the declared type of a json.RawMessage, if not object
//	enum        the values of a string, separated by commas
//
// Integers are unsigned. A pointer distinguishes an absent value from zero.
type param struct {
	reflect.StructField
	name     string
	required bool
}

func paramsOf(t reflect.Type) (params []param) {
	for _, f := range reflect.VisibleFields(t) {
		if name, optional := strings.CutSuffix(f.Tag.Get("json"), ",omitempty"); name == "-" {
			params = append(params, optionParams(f)...)
		} else if !f.Anonymous {
			params = append(params, param{f, name, !optional})
		}
	}
	return params
}

// limit returns a numeric tag, or 0 if it is absent.
func (p param) limit(tag string) uint64 {
	n, err := strconv.ParseUint(cmp.Or(p.Tag.Get(tag), "0"), 10, 64)
	if err != nil {
		panic(err) // a bug in the tool's definition
	}
	return n
}

func (p param) enum() []string {
	return strings.Fields(strings.ReplaceAll(p.Tag.Get("enum"), ",", " "))
}

// schemaOf returns the JSON Schema of an argument struct.
func schemaOf(t reflect.Type) *jsonschema.Schema {
	params := paramsOf(t)
	flat := make([]reflect.StructField, len(params))
	for i, p := range params {
		flat[i] = reflect.StructField{Name: "F" + strconv.Itoa(i), Type: p.Type, Tag: p.Tag}
	}
	s, err := jsonschema.ForType(reflect.StructOf(flat), &jsonschema.ForOptions{TypeSchemas: map[reflect.Type]*jsonschema.Schema{rawType: {Type: "object"}}})
	if err != nil {
		panic(err) // a bug in the tool's definition
	}
	if s.Properties == nil {
		s.Properties = map[string]*jsonschema.Schema{}
	}
	for _, p := range params {
		if p.constrain(s.Properties[p.name]); p.configOnly() {
			s = without(s, p.name)
		}
	}
	return opened(s)
}

// opened removes additionalProperties, because google-genai cannot convert a boolean schema.
func opened(s *jsonschema.Schema) *jsonschema.Schema {
	if s == nil {
		return nil
	}
	s.AdditionalProperties = nil
	for _, inner := range slices.Concat(slices.Collect(maps.Values(s.Properties)), slices.Collect(maps.Values(s.Defs)), s.AnyOf, s.OneOf, []*jsonschema.Schema{s.Items}) {
		opened(inner)
	}
	return s
}

func (p param) constrain(s *jsonschema.Schema) {
	if len(s.Types) > 0 { // ["null", T], which some model APIs reject
		s.Type, s.Types = s.Types[1], nil
	}
	s.Type = cmp.Or(p.Tag.Get("type"), s.Type)
	for _, value := range p.enum() {
		s.Enum = append(s.Enum, value)
	}
	// Each optional parameter allows a value that means "absent"; see param.absent.
	if len(s.Enum) > 0 && !p.required {
		s.Enum = append(s.Enum, defaultChoice)
	}
	if s.Type == "integer" {
		s.Minimum = new(0.0)
	}
	if p.kind() == reflect.Struct {
		s.Properties = schemaOf(p.valueType()).Properties
	}
	if s.Items != nil && s.Items.Type == "object" {
		s.Items = schemaOf(p.Type.Elem())
	}
	switch most := p.limit("max"); {
	case most == 0:
	case s.Type == "integer", s.Type == "number":
		s.Maximum = new(float64(most))
	case s.Type == "array":
		s.MaxItems = new(int(most))
	case s.Type == "string":
		s.MaxLength = new(int(most))
	}
}

var rawType = reflect.TypeFor[json.RawMessage]()

func (p param) configOnly() bool { return p.Tag.Get("config") != "" }

// without returns a copy of an object's schema that lacks a property.
func without(s *jsonschema.Schema, name string) *jsonschema.Schema {
	same := func(other string) bool { return foldName(other) == foldName(name) }
	s = s.CloneSchemas()
	maps.DeleteFunc(s.Properties, func(key string, _ *jsonschema.Schema) bool { return same(key) })
	s.Required, s.PropertyOrder = slices.DeleteFunc(slices.Clone(s.Required), same), slices.DeleteFunc(slices.Clone(s.PropertyOrder), same)
	return s
}

// only returns an object's schema without the properties that are not named.
func only(s *jsonschema.Schema, names []string) *jsonschema.Schema {
	for key := range s.Properties {
		if !slices.Contains(names, key) {
			s = without(s, key)
		}
	}
	return s
}
