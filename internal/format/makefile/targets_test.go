package makefile

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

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
	{"include $(shell echo rules.mk)", "included", ""},
	{"include rules.mk", "included", "in"},
	{"N = a\ninclude more\n$(N):\n\ttrue", "a b", "in"},
	{"-include missing.mk .env\nOBJ = x.o\nDEPS = $(OBJ:.o=.d)\n-include $(DEPS) $(wildcard *.d)", "x.o", "x.c"},
	{"$(addprefix out/,a b) $(addsuffix .png,c):\n\ttrue", "out/a c.png", "in"},
	{".PHONY: sub\n.PHONY: $(shell echo a)\nsub:\n\ttrue\n$(shell echo a):\n\ttrue", "", "sub/x.csv"},
	{"\uFEFFa: in\n\ttrue", "a", "in"},
	{"N = a\r\n$(N): \\\r\n in\r\n\ttrue\r", "a", "in"},
	{"N = a\nifndef X\n\tN = b\nendif\n$(N):\n\ttrue", "b", "in"},
	{"FROM_ENV ?= res\n$(FROM_ENV)/a.txt:\n\ttrue", "other/a.txt", "in"},
	{"ALL = a\nALL += x\n$(ALL): x.c\n\ttrue", "a x", "x.c"},
	{"N = a\nN = b\nM = $(N)\nout/$(M):\n\ttrue", "out/b", "in"},
	{"all: x grammar.c", "x grammar.c", "x.c grammar.y in"},
}

func TestTargetsIncludeWhatMakeBuilds(t *testing.T) {
	for _, m := range makefiles {
		dir := t.TempDir() + "/p"
		files := map[string]string{"Makefile": m.text + "\n", "rules.mk": "included:\n\ttrue\n", "x.csv": "", "sub/x.csv": "", "x.c": "", "in": "", "d": "",
			"more": "N += b\n", "grammar.y": ""}
		for name, text := range files {
			write(t, filepath.Join(dir, name), text)
		}
		targets := Read(openDir(t, filepath.Dir(dir)), []string{"p/Makefile"})
		for name := range strings.FieldsSeq(m.targets) {
			if out, err := exec.Command("make", "-nC", dir, "FROM_ENV=other", name).CombinedOutput(); err != nil {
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
		if targets.Match("p/unknown") != (m.sources == "") {
			t.Errorf("%q: an unrelated file matches: %v", m.text, targets.Match("p/unknown"))
		}
	}
}

func TestAnyFileMayBeNeededOnlyIfAPrerequisiteIsUnknown(t *testing.T) {
	for text, want := range map[string]bool{
		"out: in":                 false,
		"$(shell echo out): in":   false,
		"out: $(shell echo in)":   true,
		"out: in /data/in":        true,
		"out: in\n-include out.d": true,
		"$(eval out: in)":         true,
		"include $(shell echo a)": true,
	} {
		targets := Read(oneText(text), []string{"Makefile"})
		if !targets.MayNeed("in") || targets.MayNeed("other") != want || targets.MayNeedBelow("data") != want {
			t.Errorf("%q: in must be needed, and other files: %v", text, want)
		}
	}
	if !Read(oneText(""), []string{"Snakefile"}).MayNeed("other") {
		t.Error("a Snakefile may need any file")
	}
}

func openDir(t *testing.T, dir string) Dir {
	t.Helper()
	root, err := os.OpenRoot(dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = root.Close() })
	return Dir{root}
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

func TestAnOutdatedTargetIsNotRenewable(t *testing.T) {
	dir := t.TempDir()
	write(t, dir+"/Makefile", "outdated: own; true\ncurrent: older copied; true\nlinked: link; true\nlisted: data; true\nadded: more; true\n")
	write(t, dir+"/pipe/in", "")
	for _, err := range []error{syscall.Mkfifo(dir+"/pipe/Makefile", 0o644), os.Symlink("copied", dir+"/link")} {
		if err != nil {
			t.Fatal(err)
		}
	}
	files := func(seconds int64, names string) (all []filetime.File) {
		for name := range strings.FieldsSeq(names) {
			write(t, filepath.Join(dir, name), "")
			if err := os.Chtimes(filepath.Join(dir, name), time.Time{}, time.Unix(seconds, 0)); err != nil {
				t.Fatal(err)
			}
			all = append(all, filetime.File{Path: name})
		}
		return all
	}
	files(1, "older data/older")
	candidates := files(2, "outdated current linked listed added source pipe/in")
	files(3, "own more/own")
	copied := files(3, "copied data/sub/copied more/copied")
	var got []string
	for _, f := range (Destination{Dir: dir}).Renewable(candidates, copied) {
		got = append(got, f.Path)
	}
	if want := "current linked listed source pipe/in"; strings.Join(got, " ") != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// oneText is a Tree in which every file has the same text.
type oneText string

func (text oneText) Open(string) (io.ReadCloser, error) {
	return io.NopCloser(strings.NewReader(string(text))), nil
}

func (oneText) Has(string) bool { return false }

func TestASmallMakefileAllocatesLittle(t *testing.T) {
	var names, nested strings.Builder
	for i := range 20_000 {
		fmt.Fprintf(&names, "%x ", i)
	}
	nested.WriteString("A0=" + strings.Repeat("x ", 50_000) + "\n")
	for i := range 18 {
		fmt.Fprintf(&nested, "A%d=$(A%d)\nA%[1]d=\n", i+1, i)
	}
	deep := strings.Repeat(strings.Repeat("d", 250)+"/", 15)
	for name, text := range map[string]string{
		"names":       names.String() + ":",
		"includes":    "include " + names.String(),
		"directories": strings.Repeat("d/", 50_000) + "x:",
		"patterns":    "A=" + strings.Repeat("%a ", 2000) + "\n" + strings.Repeat("$(A) ", 15) + ":",
		"products":    "A=a\nA=b\n" + strings.Repeat("$(A)", 50_000) + ":",
		"substituted": "A=" + names.String() + "\n$(A:%=" + strings.Repeat("%", 50_000) + "):",
		"computed":    strings.Repeat("$(B)x=\n", 10_000) + strings.Repeat("$(A) ", 10_000) + ":",
		"blocks":      strings.Repeat("ifdef A\nA=1\nelse\n", 10_000) + "$(A):",
		"nested":      nested.String() + strings.Repeat("x$(A18) ", 15) + ":",
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		targets := Read(oneText(text+"\nlast:\n"), []string{deep + "Makefile"})
		runtime.ReadMemStats(&after)
		if mib := (after.TotalAlloc - before.TotalAlloc) >> 20; mib > 64 || !targets.Match(deep+"last") {
			t.Errorf("%s: allocated %d MiB; the last target matches: %v", name, mib, targets.Match(deep+"last"))
		}
	}
}

// A rule is found whatever precedes it.
func FuzzTargets(f *testing.F) {
	for _, m := range makefiles {
		f.Add(m.text)
	}
	for _, c := range indirectTargets {
		f.Add(c.text)
	}
	f.Add("A = $(A) $(A) $(A) $(A)\n$(A):")
	f.Fuzz(func(t *testing.T, text string) {
		targets := Read(oneText(text+"\n\nlast: in\n"), []string{"Makefile"})
		if !targets.Match("last") && !strings.Contains(text, ".PHONY") {
			t.Errorf("%q hides the next rule", text)
		}
	})
}

func TestAVariableOfAPrerequisiteCanBeReplaced(t *testing.T) {
	for prerequisites, want := range map[string]bool{
		"a.csv": false, "$(wildcard data/*.csv)": false,
		"$(DATA)": true, "${DATA}": true, "$D": true, "$(DATA:.csv=.tsv)": true, "$(wildcard $(DIR)/*.csv)": true,
	} {
		if got := readMakefile(t, "DATA = a.csv\nout: "+prerequisites+"\n\techo $(DATA)").NeedsVariable(); got != want {
			t.Errorf("%s: NeedsVariable() = %t", prerequisites, got)
		}
	}
}
