package manifest

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"
)

// schemaOf reads a schema that stands from line 1 on.
func schemaOf(text string) (*schema, []Problem) {
	r := &reader{file: "s"}
	n := r.document([]byte(text))
	if n == nil {
		return nil, r.problems
	}
	return r.schema(n), r.problems
}

// A schema that holds what is not checked, or could be abused, is refused.
func TestSchemaProblems(t *testing.T) {
	laughs := "$ref: \"#/$defs/l0\"\n$defs:\n  l12: {type: string}\n"
	for i := range 12 {
		laughs += fmt.Sprintf("  l%d: {anyOf: [{$ref: \"#/$defs/l%d\"}, {$ref: \"#/$defs/l%d\"}]}\n", i, i+1, i+1)
	}
	tests := map[string]struct{ text, want string }{
		"format":           {"type: string\nformat: date", "s:2: format is not checked; use pattern"},
		"typing error":     {"properties:\n  a: {maxLenght: 3}", `s:2: "maxLenght" is not a keyword`},
		"old keyword":      {"definitions: {}", "is not a keyword"},
		"dynamic":          {"$dynamicRef: \"#x\"", "is not a keyword"},
		"another draft":    {"$schema: http://json-schema.org/draft-07/schema#", "$schema can only be"},
		"no type":          {"type: strin", `s:1: "strin" is not a type`},
		"one of no type":   {"type: [string, any]", `"any" is not a type`},
		"remote reference": {"$ref: https://example.org/x", "is not of the form #/$defs/NAME"},
		"anchor":           {"$ref: \"#x\"", "is not of the form"},
		"reference by %":   {"$ref: \"#/$defs/a%20b\"", "is not of the form"},
		"no such schema":   {"properties:\n  a: {$ref: \"#/$defs/x\"}", `s:2: $ref to "#/$defs/x" leads to no schema`},
		"itself":           {"$ref: \"#\"", "s:1: a $ref leads back to this schema"},
		"recursive":        {"$defs:\n  n: {properties: {next: {$ref: \"#/$defs/n\"}}}", "s:2: a $ref leads back"},
		"laughs":           {laughs, "s:1: more than 2000 schemas, references followed"},
		"bad pattern":      {"type: string\npattern: \"a(b\"", "s:2: error parsing regexp: missing closing )"},
		"large pattern":    {"pattern: \"([a-z]{30}x){33}\"", "the pattern is too large"},
		"property pattern": {"patternProperties: {\"a(\": {}}", "missing closing )"},
		"key twice":        {"type: string\ntype: integer", "s:2: type stands twice"},
		"property twice":   {"properties:\n  a: {}\n  a: {}", "s:3: a stands twice"},
		"no schema":        {"items: 3", "want a schema, such as {type: string}"},
		"no schemas":       {"anyOf: {type: string}", "anyOf wants a list of schemas"},
		"no properties":    {"properties: [a]", "properties wants names and schemas"},
		"bad value":        {"minLength: many", "s:1: the schema is none: "},
		"bad default":      {"properties: {a: {type: integer, default: x}}", "the schema is none: "},
		"infinite":         {"maximum: .inf", "unsupported value"},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			s, problems := schemaOf(test.text)
			if s != nil || len(problems) == 0 || !strings.Contains(problems[0].String(), test.want) {
				t.Errorf("%q", problems)
			}
		})
	}
}

// The library checks what a manifest may count on, and the error names the field
// and what it wants.
func TestSchemaMismatch(t *testing.T) {
	const text = `
type: object
properties:
  name: {type: string, pattern: "^[a-z]+$", maxLength: 5, description: "the run's name"}
  count: {type: integer, minimum: 1, maximum: 8}
  mode: {enum: [fast, exact]}
  seeds: {type: array, items: {$ref: "#/$defs/seed"}, maxItems: 3, uniqueItems: true}
  model: {type: object, properties: {"a/b": {type: boolean}}, required: ["a/b"], additionalProperties: false}
  labels: {type: object, additionalProperties: {type: string}}
  either: {anyOf: [{type: string}, {type: integer}]}
  all: {allOf: [{type: integer}, {minimum: 5}]}
  pair: {prefixItems: [{type: string}, {type: integer}], items: false}
required: [name]
dependentRequired: {mode: [count]}
additionalProperties: false
$defs: {seed: {type: integer, minimum: 0}}
`
	s, problems := schemaOf(text)
	if s == nil {
		t.Fatal(problems)
	}
	tests := map[string]string{
		`{"name":"ab","count":8,"mode":"fast","seeds":[1,2],"model":{"a/b":true},"labels":{"x":"y"},"either":3,"all":5,"pair":["a",1]}`: "",
		`{}`:                                        "config/name: the field is missing; give string, at most 5 characters that matches ^[a-z]+$ (the run's name)",
		`[]`:                                        "config: [] does not fit; give object",
		`{"name":"a b"}`:                            `config/name: "a b" does not fit; give string, at most 5 characters that matches`,
		`{"name":"ab\n"}`:                           `config/name: "ab\n" does not fit`,
		`{"name":"a","count":0}`:                    "config/count: 0 does not fit; give integer, at least 1, at most 8",
		`{"name":"a","count":1.5}`:                  "config/count: 1.5 does not fit",
		`{"name":"a","count":"1"}`:                  `config/count: "1" does not fit`,
		`{"name":"a","mode":"slow","count":1}`:      `config/mode: "slow" does not fit; give a value of [fast exact]`,
		`{"name":"a","mode":"fast"}`:                `config: {"mode":"fast","name":"a"} does not fit`,
		`{"name":"a","nam":1}`:                      "config/nam: there is no such field; remove or rename it; there are all, count, either,",
		`{"name":"a","seeds":[0,-1]}`:               "config/seeds/1: -1 does not fit; give integer, at least 0",
		`{"name":"a","seeds":[1,1]}`:                "config/seeds: [1,1] does not fit; give array, at most 3 items",
		`{"name":"a","model":{}}`:                   "config/model/a~1b: the field is missing; give boolean",
		`{"name":"a","model":{"a/b":1}}`:            "config/model/a~1b: 1 does not fit; give boolean",
		`{"name":"a","labels":{"x":"y","z":false}}`: "config/labels/z: false does not fit; give string",
		`{"name":"a","either":null}`:                "config/either: null does not fit; give string, or integer",
		`{"name":"a","all":4}`:                      "config/all: 4 does not fit; give a value, at least 5",
		`{"name":"a","pair":["a","b"]}`:             `config/pair/1: "b" does not fit; give integer`,
		`{"name":"a","pair":["a",1,2]}`:             `config/pair/2: 2 does not fit`,
	}
	for config, want := range tests {
		var v any
		if err := json.Unmarshal([]byte(config), &v); err != nil {
			t.Fatal(err)
		}
		err := s.check(v)
		if (err == nil) != (want == "") || err != nil && !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%s\n got %v\nwant %s", config, err, want)
		}
	}
}

// Where a pattern is slow, configs are short, so that a hostile one costs seconds
// and not minutes.
func TestHostileConfigIsBounded(t *testing.T) {
	for text, most := range map[string]int{
		`{type: string, pattern: "[a-z]{1,490}Q"}`: 20_000,
		`{type: string, pattern: "(x+x+)+y"}`:      MaxConfig,
		`{type: object, propertyNames: {}}`:        MaxConfig,
	} {
		s, problems := schemaOf(text)
		if s == nil {
			t.Fatal(problems)
		}
		if s.most > most || s.most < most*3/4 {
			t.Errorf("%s: at most %d bytes", text, s.most)
		}
		begin := time.Now()
		if err := s.check(strings.Repeat("x", s.most)); err == nil && s.root.Pattern != "" {
			t.Error("no error")
		}
		t.Log(text, time.Since(begin))
	}
}

// The field that does not fit is found without building the schema anew for each.
func TestMismatchAmongMany(t *testing.T) {
	s, problems := schemaOf(`{additionalProperties: {type: string}}`)
	if s == nil {
		t.Fatal(problems)
	}
	values := map[string]any{"z": 1}
	for i := range maxValues {
		values[fmt.Sprint(i)] = "x"
	}
	if err := s.check(values); err == nil || err.Field != "config/z" {
		t.Errorf("%v", err)
	}
}
