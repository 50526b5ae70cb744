package termtext

import (
	"slices"
	"strings"
	"testing"
)

func render(text string, chunk int) string {
	var s Screen
	var out []byte
	for b := range slices.Chunk([]byte(text), chunk) {
		out = append(out, s.Add(b)...)
	}
	return string(append(out, s.Flush()...))
}

func TestScreen(t *testing.T) {
	long := strings.Repeat("line\n", 200) + strings.Repeat("x", maxRowBytes+9) + "\n"
	for in, want := range map[string]string{
		"\r1%\r2%WARNING\n\r3%\r100%\r":   "2%WARNING\n100%",
		"a,b\r\n姓名\r\n":                   "a,b\r\n姓名\r\n",
		"\x1b[1;31mred\x1b(B\x1b[m\n":     "red\n",
		"\x1b]8;;url\x1b\\link\x1b]8;;\a": "link",
		"a 1\nb 1\n\x1b[2Aa 2\nb 2\nend":  "a 2\nb 2\nend",
		"wait |\b/\bdone":                 "wait done",
		"1\x1b[2K\x1b[1G2":                "2",
		"\x1b]unterminated\nkept\x1b[":    "\x1b]unterminated\nkept\x1b[",
		"\x00a\rb":                        "\x00a\rb",
		"set: -\r: invalid option":        "set: -\r: invalid option",
		long:                              long,
	} {
		for _, chunk := range []int{1, 3, 701, len(in)} {
			if got := render(in, chunk); got != want {
				t.Errorf("%.60q in chunks of %d: %.60q", in, chunk, got)
			}
		}
	}
}

func FuzzScreen(f *testing.F) {
	f.Add("a\r\n\x1b[Ab\b\x1b]0;t\a\n" + strings.Repeat("\n", 70))
	f.Fuzz(func(t *testing.T, in string) {
		whole := render(in, len(in)+1)
		if len(whole) > len(in) || len(StripEscapes([]byte(in))) > len(in) {
			t.Errorf("the text grew: %q", whole)
		}
		if len(in) < maxRowBytes && !strings.Contains(in, "\x00") && render(in, 1) != whole {
			t.Errorf("%q depends on the chunk size", whole)
		}
	})
}
