package manifest

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp/syntax"
	"slices"
	"strconv"
	"strings"

	"github.com/google/jsonschema-go/jsonschema"
	"go.yaml.in/yaml/v3"
)

// schema checks the configs of a workload.
type schema struct {
	text     json.RawMessage
	root     *jsonschema.Schema
	resolved *jsonschema.Resolved
	// most bytes that a config may have.
	most int
}

// Limits of a schema. Configs are hostile: what a byte of one can cost is bounded by
// the number of schemas that apply to it, references followed, and by the size of
// their patterns. Where a pattern is large, the config must be small.
const (
	maxSchemas = 2000
	maxPattern = 1000    // instructions of a pattern's program
	maxSteps   = 1 << 24 // instructions by bytes; some seconds at worst
)

// Keywords by what their values are. Those that the library reads and does not
// check (format, content..., $vocabulary) or that draft 2020-12 does not have are
// missing, so that no manifest counts on them.
var (
	schemaKeys = words("items additionalProperties propertyNames contains not if then else unevaluatedProperties unevaluatedItems")
	listKeys   = words("allOf anyOf oneOf prefixItems")
	mapKeys    = words("properties patternProperties $defs dependentSchemas")
	plainKeys  = words("$schema $comment title description default examples deprecated readOnly writeOnly type enum const multipleOf " +
		"minimum maximum exclusiveMinimum exclusiveMaximum minLength maxLength pattern minItems maxItems uniqueItems minContains maxContains " +
		"minProperties maxProperties required dependentRequired $ref")
	types = words("null boolean object array number integer string")
)

const draft = "https://json-schema.org/draft/2020-12/schema"

func words(s string) map[string]bool {
	out := map[string]bool{}
	for w := range strings.FieldsSeq(s) {
		out[w] = true
	}
	return out
}

// schemaReader notes the schemas of one document by their JSON pointers.
type schemaReader struct {
	*reader
	nodes map[string]*yaml.Node
	below map[string][]string // children and references
	large *int                // the largest pattern
}

// schema reads a JSON Schema; nil: there are problems.
func (r *reader) schema(n *yaml.Node) *schema {
	before := len(r.problems)
	s := schemaReader{r, map[string]*yaml.Node{}, map[string][]string{}, new(1)}
	s.read(n, "")
	s.follow()
	text, err := appendJSON(nil, n)
	if err != nil || len(r.problems) > before {
		if err != nil {
			r.fail(n, "%v", err)
		}
		return nil
	}
	out := &schema{text: text, root: &jsonschema.Schema{}, most: min(MaxConfig, maxSteps / *s.large)}
	if err = json.Unmarshal(text, out.root); err == nil {
		out.resolved, err = out.root.Resolve(&jsonschema.ResolveOptions{ValidateDefaults: true})
	}
	if err != nil {
		r.fail(n, "the schema is none: %v", err)
		return nil
	}
	return out
}

func (s schemaReader) read(n *yaml.Node, at string) {
	s.nodes[at] = n
	if n.Kind == yaml.ScalarNode && n.ShortTag() == "!!bool" {
		return
	}
	if n.Kind != yaml.MappingNode {
		s.fail(n, "want a schema, such as {type: string}")
		return
	}
	s.pairs(n, func(key, value *yaml.Node) { s.keyword(key, value, at) })
}

// pairs goes through a mapping, whose keys must differ.
func (s schemaReader) pairs(n *yaml.Node, each func(key, value *yaml.Node)) {
	seen := map[string]bool{}
	for i := 0; i+1 < len(n.Content); i += 2 {
		key := n.Content[i]
		if seen[key.Value] {
			s.fail(key, "%s stands twice", clip(key.Value))
			continue
		}
		seen[key.Value] = true
		each(key, n.Content[i+1])
	}
}

func (s schemaReader) keyword(key, value *yaml.Node, at string) {
	child := func(n *yaml.Node, steps ...string) {
		to := at
		for _, step := range steps {
			to += "/" + escape(step)
		}
		s.below[at] = append(s.below[at], to)
		s.read(n, to)
	}
	switch k := key.Value; {
	case schemaKeys[k]:
		child(value, k)
	case listKeys[k]:
		if value.Kind != yaml.SequenceNode || len(value.Content) == 0 {
			s.fail(value, "%s wants a list of schemas", k)
			return
		}
		for i, n := range value.Content {
			child(n, k, strconv.Itoa(i))
		}
	case mapKeys[k]:
		if value.Kind != yaml.MappingNode {
			s.fail(value, "%s wants names and schemas", k)
			return
		}
		s.pairs(value, func(name, n *yaml.Node) {
			if k == "patternProperties" {
				s.pattern(name)
			}
			child(n, k, name.Value)
		})
	case k == "format":
		s.fail(key, "format is not checked; use pattern")
	case !plainKeys[k]:
		s.fail(key, "%q is not a keyword of JSON Schema that is checked", clip(k))
	default:
		s.plain(k, value, at)
	}
}

func (s schemaReader) plain(key string, value *yaml.Node, at string) {
	switch key {
	case "$schema":
		if value.Value != draft {
			s.fail(value, "$schema can only be %s", draft)
		}
	case "$ref":
		to, local := strings.CutPrefix(value.Value, "#")
		if !local || to != "" && to[0] != '/' || strings.Contains(to, "%") {
			s.fail(value, "$ref %q is not of the form #/$defs/NAME", clip(value.Value))
			return
		}
		s.below[at] = append(s.below[at], to)
	case "pattern":
		s.pattern(value)
	case "type":
		for _, n := range append(slices.Clone(value.Content), value) {
			if n.Kind != yaml.SequenceNode && !types[n.Value] {
				s.fail(n, "%q is not a type; there are %s", clip(n.Value), strings.Join(slices.Sorted(maps.Keys(types)), ", "))
			}
		}
	}
}

func (s schemaReader) pattern(n *yaml.Node) {
	re, err := syntax.Parse(n.Value, syntax.Perl)
	if err == nil {
		var prog *syntax.Prog
		if prog, err = syntax.Compile(re.Simplify()); err == nil {
			*s.large = max(*s.large, len(prog.Inst))
		}
		if *s.large > maxPattern {
			err = fmt.Errorf("the pattern is too large; use maxLength for counted repetitions")
		}
	}
	if err != nil {
		s.fail(n, "%v", err)
	}
}

// follow counts the schemas that apply when references are followed, which must
// not lead back to where they stand.
func (s schemaReader) follow() {
	counts := map[string]int{}
	var count func(at string) int
	count = func(at string) int {
		if n, done := counts[at]; done {
			if n < 0 {
				s.fail(s.nodes[at], "a $ref leads back to this schema; recursive schemas are not taken")
				counts[at] = 1
			}
			return counts[at]
		}
		counts[at] = -1
		n := 1
		for _, to := range s.below[at] {
			if s.nodes[to] == nil {
				s.fail(s.nodes[at], "$ref to %q leads to no schema", clip("#"+to))
				continue
			}
			n = min(n+count(to), maxSchemas+1)
		}
		counts[at] = n
		return n
	}
	if count("") > maxSchemas {
		s.fail(s.nodes[""], "more than %d schemas, references followed", maxSchemas)
	}
}
