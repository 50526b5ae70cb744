package manifest

import (
	"strings"
	"testing"
	"testing/fstest"
)

// Whatever a manifest holds, it is understood or has a problem.
func FuzzManifest(f *testing.F) {
	f.Add(full)
	f.Add(least)
	f.Add("a: &a [*a]\n")
	f.Add("config: {schema: {$ref: \"#\"}}\n")
	f.Add("? [a]\n: b\n--- !!binary x")
	beside := fstest.MapFS{"fold.py": {Mode: 0o644}}
	f.Fuzz(func(t *testing.T, text string) {
		w, problems := parse("x", []byte(text), beside, Options{Assets: map[string]string{"weights": "/w"}})
		for _, p := range problems {
			if len(p.Detail) > 1000 || p.Detail == "" {
				t.Errorf("problem %q", p.Detail)
			}
		}
		if len(problems) > 0 || w.Unavailable != "" {
			return
		}
		r := run()
		for _, in := range w.Inputs {
			r.Inputs[in.Name] = "x"
		}
		if argv, _, err := w.Command(r); err != nil || len(argv) != len(w.Argv) {
			t.Errorf("%q %v", argv, err)
		}
	})
}

// A template's text comes out as it is, and values come in whole.
func FuzzTemplate(f *testing.F) {
	for _, s := range []string{"${python}", "a$$b${input:x}c", "$", "${", "${}", "$${python}", "${npu:ids}${npu:count}", "${asset:../x}"} {
		f.Add(s, "value")
	}
	f.Fuzz(func(t *testing.T, text, value string) {
		parsed, err := parseTemplate(text)
		if err != nil {
			return
		}
		got, err := parsed.fill(func(string, string) (string, error) { return value, nil })
		if err != nil {
			t.Fatal(err)
		}
		var want strings.Builder
		for _, p := range parsed {
			if p.kind == "" {
				want.WriteString(p.text)
			} else {
				want.WriteString(value)
			}
		}
		if got != want.String() || !strings.Contains(text, "$") && got != text {
			t.Errorf("%q becomes %q", text, got)
		}
	})
}

// What the decoder takes is JSON, and small.
func FuzzConfig(f *testing.F) {
	for _, s := range []string{`{"a": [1, "b", null, true, {"c": 1.5e3}]}`, `{"a":1,"a":2}`, `"\ud800"`, "[[[[", "1e999", "{} {}", "\xff"} {
		f.Add([]byte(s))
	}
	f.Add([]byte(strings.Repeat("[", 500) + strings.Repeat("]", 500)))
	f.Add([]byte(`{"a":[` + strings.Repeat("0,", 1000) + "0]}"))
	s, problems := schemaOf(`{type: object, properties: {a: {type: array, items: {type: integer}}}, additionalProperties: false}`)
	if s == nil {
		f.Fatal(problems)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		v, err := decode(data)
		if err == nil {
			err = s.check(v)
		}
		if err != nil && (err.Reason == "" || err.Remedy == "" || len(err.Error()) > 2000) {
			t.Errorf("%q", err)
		}
	})
}
