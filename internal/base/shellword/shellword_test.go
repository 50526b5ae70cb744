package shellword

import (
	"os/exec"
	"strings"
	"testing"
)

func FuzzShellReadsTheSameWord(f *testing.F) {
	for _, seed := range []string{"", "a b", "it's", "$HOME `id` \\ !! \"\n*", "~", "a\\n\\c%s\n\n"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		text = strings.ReplaceAll(text, "\x00", "")
		line := ForLogin("printf", "<%s>", text)
		if strings.Contains(line, "\n") {
			t.Errorf("csh refuses the line break in %q", line)
		}
		out, err := exec.Command("sh", "-c", line+"; printf '<%s>' "+Quote(text)).Output()
		if want := strings.Repeat("<"+text+">", 2); err != nil || string(out) != want {
			t.Errorf("got %q, %v; want %q", out, err, want)
		}
	})
}
