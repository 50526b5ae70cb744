package makefile

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"skerry.internal/internal/base/filetime"
)

// Each recipe is true. The first list has files that make can build, and the second has sources.
var makefiles = []struct{ text, targets, sources string }{
	{"total.txt: $(wildcard data/*.csv)\n\t@true a: b", "total.txt", "data/a.csv a Makefile"},
	{"a b \\\n c: d # e: f\n\ttrue", "a b c", "d e f"},
	{"%.png: %.csv\n\ttrue\nfig%.pdf: %.csv\n\ttrue", "x.png sub/x.png sub/figx.pdf", "x.csv sub/x.csv x.pdf"},
	{"OUT := res\nNAME = $(OUT)/t\n${NAME}.txt:: in\n\ttrue", "res/t.txt", "in res/u.txt"},
	{"ifdef X\nD = a\nelse\nD = b\nendif\n$(D)/out: in\n\ttrue", "b/out", "in"},
	{"ALL = a\nALL += b\n$(ALL):\n\ttrue", "a b", "in"},
	{"IN = $(wildcard *.csv)\n$(IN:.csv=.png): %.png: %.csv\n\ttrue", "x.png", "x.csv"},
	{"IN = $(wildcard *.csv)\n$(patsubst %.csv,out/%.txt,$(IN)):\n\ttrue", "out/x.txt", "x.csv x.txt"},
	{".SUFFIXES: .csv .png\n.csv.png:\n\ttrue", "x.png", "x.csv"},
	{"$(info note)\nprog: x.o\n\ttrue", "prog x.o", "x.c"},
	{"a b &: in\n\ttrue", "a b", "in"},
	{"$(shell echo a): in\n\ttrue", "a", ""},
	{"N != echo a\n$(N):\n\ttrue", "a", ""},
	{"N = a\n$N:\n\ttrue", "a", ""},
	{"$(foreach n,a b,$(eval $(n):;true))", "a b", ""},
	{"R = a: ; true\n$(R)", "a", ""},
	{"include rules.mk", "included", ""},
}

func TestTargetsIncludeWhatMakeBuilds(t *testing.T) {
	for _, m := range makefiles {
		dir := t.TempDir()
		files := map[string]string{"Makefile": m.text + "\n", "rules.mk": "included:\n\ttrue\n", "x.csv": "", "sub/x.csv": "", "x.c": "", "in": "", "d": ""}
		for name, text := range files {
			write(t, filepath.Join(dir, name), text)
		}
		var targets Targets
		targets.add("p/Makefile", m.text)
		for name := range strings.FieldsSeq(m.targets) {
			if out, err := exec.Command("make", "-nC", dir, name).CombinedOutput(); err != nil {
				t.Errorf("%q: make cannot build %s: %s", m.text, name, out)
			}
			if !targets.Match("p/"+name) || targets.Match("q/"+name) {
				t.Errorf("%q: %s must be a target, and only in its directory", m.text, name)
			}
		}
		for name := range strings.FieldsSeq(m.sources) {
			if targets.Match("p/" + name) {
				t.Errorf("%q: %s is a target", m.text, name)
			}
		}
		if targets.Vague() != (m.sources == "") {
			t.Errorf("%q: Vague() = %v", m.text, targets.Vague())
		}
	}
}

func write(t *testing.T, file, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

func TestSourcesLeavesOutWhatAnUnreadFileMayBuild(t *testing.T) {
	dir := t.TempDir()
	write(t, dir+"/Makefile", "res/out: in\n")
	write(t, dir+"/flow/Snakefile", "")
	write(t, dir+"/large/Makefile", strings.Repeat("\n", maxText+1))
	write(t, dir+"/pipe/in", "")
	if err := syscall.Mkfifo(dir+"/pipe/Makefile", 0o644); err != nil {
		t.Fatal(err)
	}
	var files []filetime.File
	for name := range strings.FieldsSeq("in res/out res/in flow/deep/in large/in pipe/in") {
		files = append(files, filetime.File{Path: name})
	}
	if got := Sources(dir, files); len(got) != 2 || got[0].Path != "in" || got[1].Path != "res/in" {
		t.Errorf("got %v", got)
	}
}

// A rule is found whatever precedes it.
func FuzzTargets(f *testing.F) {
	for _, m := range makefiles {
		f.Add(m.text)
	}
	f.Add("A = $(A) $(A) $(A) $(A)\n$(A):")
	f.Fuzz(func(t *testing.T, text string) {
		var targets Targets
		targets.add("Makefile", text+"\n\nlast: in\n")
		if !targets.Match("last") {
			t.Errorf("%q hides the next rule", text)
		}
	})
}
