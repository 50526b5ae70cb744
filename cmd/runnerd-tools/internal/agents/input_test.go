package agents

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"skerry.internal/internal/api/toolspec"
	"skerry.internal/proto/problem"
)

const reviewer = "---\ndescription: 审稿\nmaxIters: 300\ntools: [read_file, grep_*]\nworkspace:\n  mode: shared\n---\nReview.\n"

func TestDefinition(t *testing.T) {
	want := definition{Prompt: "Review.", MaxTurns: 300, Tools: []string{"read_file", "grep_*"}, Mode: shared}
	for _, text := range []string{reviewer, "\ufeff" + strings.ReplaceAll(reviewer, "\n", "\r\n"), strings.NewReplacer("[", "", "]", "", ":\n  ", ".").Replace(reviewer)} {
		if got, err := parseDefinition([]byte(text)); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q: %+v, %v", text, got, err)
		}
	}
	for cause, edit := range map[string][2]string{"maxIters": {"300", "301"}, "description": {"审稿", ""}, "workspace.mode": {"shared", "own"}, "front matter": {"---", ""}, "UTF-8": {"审", "\xc9"}} {
		if _, err := parseDefinition([]byte(strings.Replace(reviewer, edit[0], edit[1], 1))); err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("%s: %v", cause, err)
		}
	}
	if want.narrow([]string{"*"}) == nil || want.narrow([]string{"grep_files"}) != nil || len(want.Tools) != 1 {
		t.Errorf("narrowed to %v", want.Tools)
	}
}

func TestBriefLimits(t *testing.T) {
	const schema = "brief.outputJsonSchema"
	for _, c := range []struct{ item, schema, field string }{
		{strings.Repeat("字", 1000), fmt.Sprintf("%20000s", "{}"), ""},
		{"x", `{"properties":{"next":{"anyOf":[{"$ref":"#"}]}}}`, ""},
		{strings.Repeat("x", 1001), "", "brief.constraints[0]"},
		{" ", "", "brief.constraints"},
		{"x", fmt.Sprintf("%20001s", "{}"), schema},
		{"x", `{"type":5}`, schema},
		{"x", `{"$ref":"#"}`, schema},
		{"x", `{"$ref":"#/$defs/a","$defs":{"a":{"allOf":[{"not":{"$ref":"#"}}]}}}`, schema},
	} {
		items := []string{c.item}
		_, err := briefText(&toolspec.Brief{Goal: "g", Constraints: items, OutputRequirements: items, CollaborationRules: items, OutputJSONSchema: []byte(c.schema)})
		if problem.Of(err).GetField() != c.field {
			t.Errorf("%.80s: %v", c.schema, err)
		}
	}
}

func FuzzInputs(f *testing.F) {
	f.Add([]byte(reviewer))
	f.Add([]byte(`{"sessions":{},"items":{"$ref":"#"},"allOf":[{"$ref":"#/items/x"}]}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		checkAnswer(data, `[{"a":1}]`)
		addToIndex(data, "id", 1)
		if def, err := parseDefinition(data); err == nil && (def.Prompt == "" || def.MaxTurns < 1) {
			t.Errorf("accepted %+v", def)
		}
	})
}
