package mcp

import (
	"cmp"
	"reflect"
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
		if name, optional := strings.CutSuffix(f.Tag.Get("json"), ",omitempty"); !f.Anonymous {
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
	s, err := jsonschema.ForType(t, nil)
	if err != nil {
		panic(err) // a bug in the tool's definition
	}
	s.AdditionalProperties = nil // google-genai cannot convert a boolean schema
	if s.Properties == nil {
		s.Properties = map[string]*jsonschema.Schema{}
	}
	for _, p := range paramsOf(t) {
		p.constrain(s.Properties[p.name])
	}
	return s
}

func (p param) constrain(s *jsonschema.Schema) {
	if len(s.Types) > 0 { // ["null", T], which some model APIs reject
		s.Type, s.Types = s.Types[1], nil
	}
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
	if s.Items != nil && s.Items.Type == "object" {
		s.Items = schemaOf(p.Type.Elem())
	}
	switch most := p.limit("max"); {
	case most == 0:
	case s.Type == "integer":
		s.Maximum = new(float64(most))
	case s.Type == "array":
		s.MaxItems = new(int(most))
	default:
		s.MaxLength = new(int(most))
	}
}
