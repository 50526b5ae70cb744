package runnerd

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

func TestModelRequestFields(t *testing.T) {
	for fields, want := range map[string]string{
		`{temperature: 0.6, thinking: {type: disabled}}`: `"RequestFields":{"temperature":0.6,"thinking":{"type":"disabled"}}`,
		`{max_tokens: 5}`:          "use tools.model.max_output_tokens",
		`{stream: false}`:          "tools.model.request_fields.stream",
		`{logit_bias: {17: -100}}`: `"RequestFields":{"logit_bias":{"17":-100}}`,
		`{temperature: .nan}`:      "use finite numbers",
		`{a: {true: 1}}`:           "quote keys",
	} {
		var tools Tools
		if err := yaml.Unmarshal([]byte(`model: {url: "http://127.0.0.1:8000/v1", name: m, request_fields: `+fields+"}"), &tools); err != nil {
			t.Fatal(err)
		}
		grant, err := tools.modelGrant()
		settings, _ := json.Marshal(grant.Settings)
		if got := fmt.Sprint(string(settings), err); !strings.Contains(got, want) {
			t.Errorf("%s: %s", fields, got)
		}
	}
}
