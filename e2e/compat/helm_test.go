package compat

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// valueSchema is the part of JSON Schema with which the Helm chart declares its values.
type valueSchema struct {
	Ref                     string `json:"$ref"`
	Type                    any    // one name, or a list
	Enum                    []any
	AllOf                   []valueSchema
	Properties, Definitions map[string]valueSchema
	Items                   *valueSchema
	AdditionalProperties    *valueSchema
}

// UnmarshalJSON leaves the schemas true and false empty, because they declare no key.
func (s *valueSchema) UnmarshalJSON(data []byte) error {
	if json.Unmarshal(data, new(bool)) == nil {
		return nil
	}
	type fields valueSchema
	return json.Unmarshal(data, (*fields)(s))
}

// chartValues lists the chart's keys, with a line for each type and choice that they accept.
func chartValues(t *testing.T) []string {
	var root valueSchema
	check(t, json.Unmarshal([]byte(readFile(t, repository+"/deploy/helm/skerry/values.schema.json")), &root))
	return root.facts("values", root.Definitions)
}

func (s valueSchema) facts(path string, definitions map[string]valueSchema) (found []string) {
	switch kind := s.Type.(type) {
	case string:
		found = append(found, path+" "+kind)
	case []any:
		for _, one := range kind {
			found = append(found, fmt.Sprint(path, " ", one))
		}
	}
	for _, value := range s.Enum {
		found = append(found, fmt.Sprint(path, " accepts ", value))
	}
	parts := slices.Clone(s.AllOf)
	if name, ok := strings.CutPrefix(s.Ref, "#/definitions/"); ok {
		parts = append(parts, definitions[name])
	}
	for _, part := range parts {
		found = append(found, part.facts(path, definitions)...)
	}
	for name, property := range s.Properties {
		found = append(found, property.facts(path+"."+name, definitions)...)
	}
	if s.Items != nil {
		found = append(found, s.Items.facts(path+"[]", definitions)...)
	}
	if s.AdditionalProperties != nil {
		found = append(found, s.AdditionalProperties.facts(path+".NAME", definitions)...)
	}
	return found
}
