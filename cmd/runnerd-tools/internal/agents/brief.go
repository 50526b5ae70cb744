package agents

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/google/jsonschema-go/jsonschema"

	"skerry.internal/cmd/runnerd-tools/internal/model"
	"skerry.internal/internal/api/toolspec"
	"skerry.internal/proto/problem"
)

const (
	maxSchemaBytes = 20000
	maxBriefItem   = 1000
)

// briefText validates a brief and returns its part of the prompt.
func briefText(b *toolspec.Brief) (string, error) {
	if err := required("brief.goal", b.Goal); err != nil {
		return "", err
	}
	text := "\n\nGoal: " + b.Goal
	for _, list := range []struct {
		field, title string
		items        []string
	}{
		{"brief.constraints", "Constraints", b.Constraints},
		{"brief.outputRequirements", "Output requirements", b.OutputRequirements},
		{"brief.collaborationRules", "Collaboration rules", b.CollaborationRules},
	} {
		if err := required(list.field, strings.Join(list.items, "")); err != nil {
			return "", err
		}
		for i, item := range list.items {
			if len([]rune(item)) > maxBriefItem {
				return "", problem.Limit(fmt.Sprintf("%s[%d]", list.field, i), fmt.Sprintf("%d characters", maxBriefItem), "shorten it")
			}
		}
		text += "\n\n" + list.title + ":\n- " + strings.Join(list.items, "\n- ")
	}
	if len(b.OutputJSONSchema) == 0 {
		return text, nil
	}
	_, err := compileSchema(b.OutputJSONSchema)
	return text + "\n\nYour final reply must be only JSON that matches this schema:\n" + string(b.OutputJSONSchema), err
}

func compileSchema(raw json.RawMessage) (resolved *jsonschema.Resolved, err error) {
	const field = "brief.outputJsonSchema"
	if len(raw) > maxSchemaBytes {
		return nil, problem.Limit(field, fmt.Sprintf("%d bytes", maxSchemaBytes), "shorten it")
	}
	var schema jsonschema.Schema
	if err = json.Unmarshal(raw, &schema); err == nil {
		resolved, err = schema.Resolve(nil)
	}
	if err == nil {
		err = checkReferences(raw)
	}
	if err != nil {
		return nil, problem.Invalid(field, "send a self-contained JSON Schema object", "%.300s", err.Error())
	}
	return resolved, nil
}

// checkAnswer returns the JSON of an answer that matches the schema.
func checkAnswer(schema json.RawMessage, answer string) (json.RawMessage, error) {
	resolved, err := compileSchema(schema)
	if err != nil {
		return nil, err
	}
	text, _ := model.Unfence(answer)
	var value any
	if err = json.Unmarshal([]byte(text), &value); err == nil {
		err = resolved.Validate(value)
	}
	if err != nil {
		return nil, fmt.Errorf("the answer violates brief.outputJsonSchema: %w", err)
	}
	return json.RawMessage(text), nil
}

func required(field, text string) error {
	if strings.TrimSpace(text) == "" {
		return problem.Invalid(field, "give it a value", "is empty")
	}
	return nil
}
