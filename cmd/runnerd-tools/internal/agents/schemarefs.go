package agents

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
)

var inPlaceKeywords = []string{"allOf", "anyOf", "oneOf", "not", "if", "then", "else", "dependentSchemas", "dependencies"}

// schemaGraph maps the JSON pointer of each subschema to those that apply to the same value.
type schemaGraph map[string][]string

// checkReferences refuses a schema that refers to itself without descending into the
// value. The validator would overflow the stack, which ends the worker and all its tasks.
func checkReferences(schema json.RawMessage) error {
	var root any
	if err := json.Unmarshal(schema, &root); err != nil {
		return err
	}
	graph := schemaGraph{}
	if err := graph.add("#", root); err != nil {
		return err
	}
	finished := map[string]bool{}
	for pointer := range graph {
		if graph.cyclic(pointer, finished) {
			return errors.New("a $ref leads back to itself")
		}
	}
	return nil
}

func (g schemaGraph) add(pointer string, value any) error {
	members, _ := value.(map[string]any)
	items, isList := value.([]any)
	if isList {
		members = map[string]any{}
		for i, item := range items {
			members[fmt.Sprint(i)] = item
		}
	}
	allApply := isList || strings.HasSuffix(pointer, "/dependentSchemas") || strings.HasSuffix(pointer, "/dependencies")
	for key, member := range members {
		child := pointer + "/" + strings.NewReplacer("~", "~0", "/", "~1").Replace(key)
		switch text, isText := member.(string); {
		case isText && key == "$ref" && (text == "#" || strings.HasPrefix(text, "#/")):
			target, _ := url.PathUnescape(text)
			g[pointer] = append(g[pointer], target)
		case isText && (key == "$ref" || key == "$dynamicRef" || key == "$id" && pointer != "#"):
			return fmt.Errorf("%s: only references such as #/$defs/NAME are supported", child)
		case allApply || slices.Contains(inPlaceKeywords, key):
			g[pointer] = append(g[pointer], child)
		}
		if err := g.add(child, member); err != nil {
			return err
		}
	}
	return nil
}

func (g schemaGraph) cyclic(pointer string, finished map[string]bool) bool {
	if done, seen := finished[pointer]; seen {
		return !done
	}
	finished[pointer] = false
	if slices.ContainsFunc(g[pointer], func(next string) bool { return g.cyclic(next, finished) }) {
		return true
	}
	finished[pointer] = true
	return false
}
