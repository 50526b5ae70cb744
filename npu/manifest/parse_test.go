package manifest

import (
	"os"
	"reflect"
	"strings"
	"testing"
	"testing/fstest"
	"time"
)

func TestWorkload(t *testing.T) {
	w := load(t, full, map[string]string{"weights": "/srv/weights"})
	if w.ID != "fold.example.v1" || w.TimeLimit != 12*time.Hour || w.Grace != 30*time.Second || w.Unavailable != "" || w.OutputList != "out/artifacts.txt" {
		t.Errorf("%+v", w)
	}
	for name, both := range map[string][2]any{
		"chips":       {w.Chips, Chips{Min: 2, Max: 8, Default: 4, Kind: "ascend", MinMemory: 32 << 30}},
		"environment": {w.Environment, Environment{Required: true, Language: "python", Packages: []string{"torch_npu"}}},
		"network":     {w.Network, Network{Allow: []string{"weights.example.org:443", "*.example.com"}}},
		"outputs":     {w.Outputs, []string{"out/**/*.cif"}},
		"files":       {w.Files, map[string][]byte{"fold.py": []byte("print()")}},
		"inputs":      {w.Inputs, []Input{{Name: "sequences", From: "/sequences", Kind: KindFile}, {Name: "templates", Path: "templates", Kind: KindDir, Optional: true}}},
		"assets": {w.Assets, []Asset{{Name: "weights", Description: "the model's weights", Host: "/srv/weights", Sandbox: "/run/skerry/assets/weights"},
			{Name: "database", Sandbox: "/run/skerry/assets/database", Optional: true}}},
		"schema": {string(w.Schema), `{"type":"object","properties":{"sequences":{"type":"string"},"seeds":{"type":"array","items":{"$ref":"#/$defs/seed"}}},` +
			`"required":["sequences"],"additionalProperties":false,"$defs":{"seed":{"type":"integer","minimum":0}}}`},
	} {
		if !reflect.DeepEqual(both[0], both[1]) {
			t.Errorf("%s: %+v", name, both[0])
		}
	}
}

func TestDefaults(t *testing.T) {
	for text, want := range map[string]Chips{
		"{count: 3}": {Min: 3, Max: 3, Default: 3}, "{}": {Min: 1, Max: 1, Default: 1}, "{max: 4}": {Min: 1, Max: 4, Default: 1},
		"{min: 2}": {Min: 2, Max: 2, Default: 2}, "{default: 2}": {Min: 1, Max: 2, Default: 2},
	} {
		if w := load(t, replace(least, "{count: 1}", text), nil); w.Chips != want || w.Grace != 10*time.Second || w.Schema != nil {
			t.Errorf("%s: %+v", text, w.Chips)
		}
	}
}

func TestNodes(t *testing.T) {
	for text, want := range map[string]Nodes{
		"": {}, "nodes: {}": {Min: 1, Max: 1}, "nodes: {rank_table: 1.0}": {Min: 1, Max: 1, RankTable: "1.0"},
		"nodes: {count: 3, network: f}": {Min: 3, Max: 3, Network: "f"}, "nodes: {min: 2, network: f}": {Min: 2, Max: 2, Network: "f"},
		"nodes: {max: 4, network: f, rank_table: '1.2'}\nnetwork: none": {Min: 1, Max: 4, Network: "f", RankTable: "1.2"},
	} {
		if w := load(t, least+text, nil); w.Nodes != want {
			t.Errorf("%s: %+v", text, w.Nodes)
		}
	}
}

func TestSlurmSpellings(t *testing.T) {
	w := load(t, replace(replace(least, "{count: 1}", "{min_memory: 1.5Gi}"), "1h", "1-00:30:00"), nil)
	if w.Chips.MinMemory != 3<<29 || w.TimeLimit != 24*time.Hour+30*time.Minute {
		t.Errorf("%+v", w)
	}
}

// Each problem has the line that it is on.
func TestProblems(t *testing.T) {
	tests := map[string]struct{ text, want string }{
		"empty":                 {"", "x.yaml: the file is empty"},
		"no YAML":               {"id: a\n  b: c\n", "x.yaml:2: mapping values are not allowed"},
		"two documents":         {least + "---\nid: b\n", "x.yaml: more than one document"},
		"no mapping":            {"- a\n", "x.yaml:1: want keys and values"},
		"unknown key":           {least + "shell: true\n", `x.yaml:7: unknown key "shell"; there are argv, assets,`},
		"key twice":             {least + "id: b\n", "x.yaml:7: id stands twice"},
		"key missing":           {replace(least, "time_limit: 1h\n", ""), "x.yaml:1: time_limit is missing"},
		"bad id":                {replace(least, "id: a", "id: A b"), `x.yaml:1: "A b" does not match`},
		"empty label":           {replace(least, "label: A", `label: " "`), "x.yaml:2: the value is empty"},
		"null":                  {replace(least, "label: A", "label:"), "x.yaml:2: want a value"},
		"alias":                 {replace(least, "id: a", "id: &x a", "label: A", "label: *x"), "x.yaml:2: aliases (*x) are not taken"},
		"argv empty":            {replace(least, "[run]", "[]"), "x.yaml:4: want 1 to 256 arguments"},
		"argv no list":          {replace(least, "[run]", "run it"), "x.yaml:4: want a list"},
		"argument is a list":    {replace(least, "[run]", "[run, [a]]"), "x.yaml:4: want a value"},
		"unknown template":      {replace(least, "[run]", `["${shell}"]`), `x.yaml:4: "${shell}": there are ${python}`},
		"open template":         {replace(least, "[run]", `["${python"]`), `"${python": there are`},
		"lone dollar":           {replace(least, "[run]", `["$HOME"]`), `"$HOME": there are`},
		"unlisted asset":        {replace(least, "[run]", `["${asset:x}"]`), "${asset:x}, which assets does not list"},
		"unlisted file":         {replace(least, "[run]", `["${file:x}"]`), "${file:x}, which files does not list"},
		"unlisted input":        {replace(least, "[run]", `["${input:x}"]`), "${input:x}, which inputs does not list"},
		"config without schema": {replace(least, "[run]", `["${config}"]`), "has no config with a schema"},
		"optional argument":     {replace(full, "--config", "${asset:database}"), "x.yaml:4: ${asset:database} is optional: name it in env"},
		"optional config":       {replace(full, "required: true\n  schema", "required: false\n  schema"), "x.yaml:4: ${config} is optional"},
		"chips twice":           {replace(least, "{count: 1}", "{count: 1, max: 2}"), "x.yaml:5: give count, or min, max and default"},
		"chips reversed":        {replace(least, "{count: 1}", "{min: 3, max: 2}"), "x.yaml:5: default 3 is not from min 3 to max 2"},
		"no chips":              {replace(least, "{count: 1}", "{count: 0}"), `"0" is not a number from 1 to 1024`},
		"bad size":              {replace(least, "{count: 1}", "{min_memory: 3GX}"), `"3GX" is not a size`},
		"huge size":             {replace(least, "{count: 1}", "{min_memory: 99999999TiB}"), "is not a size"},
		"bad time":              {replace(least, "1h", "1 eon"), `x.yaml:6: "1 eon" is not a duration`},
		"no time":               {replace(least, "1h", "0s"), "is not a duration"},
		"nodes twice":           {least + "nodes: {count: 1, max: 2}\n", "x.yaml:7: give count, or min and max"},
		"nodes reversed":        {least + "nodes: {min: 3, max: 2, network: f}\n", "x.yaml:7: min 3 is above max 2"},
		"many nodes":            {least + "nodes: {max: 257, network: f}\n", `"257" is not a number from 1 to 256`},
		"nodes as a number":     {least + "nodes: 2\n", "x.yaml:7: want keys and values, such as count"},
		"nodes without network": {least + "nodes: {max: 2}\n", "x.yaml:7: network must name a policy"},
		"nodes with none":       {least + "nodes: {network: none}\n", "x.yaml:7: network must name a policy"},
		"nodes with rules":      {least + "nodes: {network: f}\nnetwork: [a.example]\n", "cannot be enforced with nodes.network"},
		"bad rank table":        {least + "nodes: {rank_table: 2.0}\n", `x.yaml:7: rank_table is "2.0"; want 1.0 or 1.2`},
		"on the host":           {least + "isolation: host\n", "x.yaml:7: jobs run only in sandboxes"},
		"bad network":           {least + "network: all\n", "x.yaml:7: want none, or a list of rules"},
		"bad rule":              {least + "network: [\"https://x\"]\n", `"https://x" does not match`},
		"bad variable":          {least + "env:\n  A-B: x\n", `x.yaml:8: "A-B" does not match`},
		"packages alone":        {least + "environment: {packages: [a]}\n", "packages need language"},
		"input without place":   {least + "inputs:\n  - name: a\n", "x.yaml:8: an input is either from a field"},
		"input from no config":  {least + "inputs:\n  - {name: a, from: /a}\n", "x.yaml:8: the input is from a field of the config, but"},
		"input outside":         {least + "inputs:\n  - {name: a, path: ../a}\n", `"../a" is not a clean path`},
		"input twice":           {least + "inputs:\n  - {name: a, path: a}\n  - {name: a, path: b}\n", "x.yaml:9: input a stands twice"},
		"asset twice":           {least + "assets:\n  - name: a\n  - name: a\n", "x.yaml:9: asset a stands twice"},
		"bad digest":            {least + "assets:\n  - {name: a, sha256: ABC}\n", `"ABC" does not match`},
		"no such file":          {least + "files: [gone.py]\n", "x.yaml:7: there is no file gone.py beside the manifest"},
		"file elsewhere":        {least + "files: [../x]\n", `"../x" does not match`},
		"file of everybody's":   {least + "files: [open.py]\n", "chmod o-w"},
		"bad pattern":           {least + "outputs: [\"a/[b\"]\n", `"a/[b" is not a pattern`},
		"output outside":        {least + "output_list: /etc/passwd\n", "is not a clean path"},
		"output as option":      {least + "outputs: [--all]\n", "is not a clean path"},
		"config without more":   {least + "config: {required: true}\n", "x.yaml:7: schema is missing"},
	}
	beside := fstest.MapFS{"fold.py": {Mode: 0o644}, "open.py": {Mode: 0o666}}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			_, problems := parse("x.yaml", []byte(test.text), beside, Options{})
			var all []string
			for _, p := range problems {
				all = append(all, p.String())
			}
			if !strings.Contains(strings.Join(all, "\n"), test.want) {
				t.Errorf("%q", all)
			}
			if len(all) > 1 {
				t.Errorf("more than one problem: %q", all)
			}
		})
	}
}

// The manifest in the package's description is one.
func TestDocumentedManifest(t *testing.T) {
	text, err := os.ReadFile("doc.go")
	if err != nil {
		t.Fatal(err)
	}
	var manifest strings.Builder
	for line := range strings.Lines(string(text)) {
		if code, ok := strings.CutPrefix(line, "//\t"); ok {
			manifest.WriteString(code)
		}
	}
	if w := load(t, manifest.String(), nil); w.ID != "fold.example.v1" || !strings.Contains(w.Unavailable, "weights") || len(w.Inputs) != 2 {
		t.Errorf("%+v", w)
	}
}
