package filediff

import (
	"io"
	"strings"
	"testing"
)

func describe(t *testing.T, name, a, b string) Difference {
	t.Helper()
	d, err := Describe(name, io.NewSectionReader(strings.NewReader(a), 0, int64(len(a))), io.NewSectionReader(strings.NewReader(b), 0, int64(len(b))))
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func notebook(metadata, output string) string {
	return `{"cells":[{"metadata":{` + metadata + `},"outputs":[` + output + `]}],"metadata":{}}`
}

func TestDescribe(t *testing.T) {
	long, block := strings.Repeat("x", 300), strings.Repeat("\x00", 64<<10)
	for name, test := range map[string]struct{ a, b, want string }{
		"lines":    {"a\nb\nc\nd\ne\n", "a\n1\n2\n3\n4\n", "first differs in line 2|-2: b|+2: 1|-3: c|+3: 2|-4: d|+4: 3"},
		"longer":   {"a\n", "a\nb", "first differs in line 2|+2: b"},
		"endings":  {"a\n", "a\r\n", "first differs in line 1, in its line ending|-1: a|+1: a"},
		"wide":     {long + "1", long + "2", "first differs in line 1|-1: ..." + long[:40] + "1|+1: ..." + long[:40] + "2"},
		"empty":    {"abc", "", "is empty; the original has 3 bytes"},
		"binary":   {block + "a", block + "bc", "first differs at byte 65537; it has 65538 bytes, and the original 65537"},
		"prefix":   {block, block + "a", "first differs at byte 65537; it has 65537 bytes, and the original 65536"},
		"latin-1":  {"\xe9a", "\xe9b", "first differs at byte 2; it has 2 bytes, and the original 2"},
		"no.ipynb": {"[1]", "[2]", "first differs in line 1|-1: [1]|+1: [2]"},
		"nbclient.ipynb": {notebook(`"execution":{"shell.execute_reply":"1"}`, "1"), notebook(`"execution":{"shell.execute_reply":"2"}`, "1"),
			"the notebooks differ only in execution times"},
		"papermill.ipynb": {notebook(`"papermill":{"duration":1,"status":"ok"}`, "1"), notebook(`"papermill":{"duration":2,"status":"ok"}`, "1"),
			"the notebooks differ only in execution times"},
		"output.ipynb": {notebook(`"ExecuteTime":1`, "1.0"), notebook(`"ExecuteTime":2`, "1.00"), "without its execution times, it first differs in line 6|-6:     1.0|+6:     1.00"},
		"spaces.ipynb": {`{"cells":[]}`, `{"cells": []}`, `first differs in line 1|-1: {"cells":[]}|+1: {"cells": []}`},
	} {
		d := describe(t, name, test.a, test.b)
		if got := strings.Join(append([]string{d.Summary}, d.Lines...), "|"); got != test.want {
			t.Errorf("%s: %s", name, got)
		}
	}
}

func FuzzDescribe(f *testing.F) {
	f.Add(notebook(`"execution":1`, "1"), notebook("", "2"))
	f.Add("null", "a\r\n\xff")
	f.Fuzz(func(t *testing.T, a, b string) {
		if d := describe(t, "f.ipynb", a, b); a != b && d.Summary == "" || len(strings.Join(d.Lines, "")) > 2*maxPairs*(shownBytes+30) {
			t.Errorf("%+v", d)
		}
	})
}
