package makefile

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"skerry.internal/internal/base/filetime"
)

var (
	long   = time.Date(2020, time.January, 1, 0, 0, 0, 0, time.UTC)
	built  = long.Add(time.Hour)
	edited = built.Add(time.Nanosecond)
)

func setTime(t *testing.T, file string, modified time.Time) {
	t.Helper()
	if err := os.Chtimes(file, time.Time{}, modified); err != nil {
		t.Fatal(err)
	}
}

// copyOutput writes a file as a copy does, and reports whether it then gets its original time.
func copyOutput(t *testing.T, dir, file string, original time.Time, others ...filetime.File) bool {
	t.Helper()
	write(t, filepath.Join(dir, file), "")
	Destination{Dir: dir}.KeepOutdated(append(others, filetime.File{Path: file, Time: original, Changed: true}))
	info, err := os.Stat(filepath.Join(dir, file))
	if err != nil {
		t.Fatal(err)
	}
	return info.ModTime().Equal(original)
}

// Each file in turn is newer than the output. make itself says whether that outdates the output.
func TestACopiedFileKeepsItsTimeOnlyIfMakeThenRebuildsIt(t *testing.T) {
	files := []string{"in", "other", "final", "x.csv", "y.csv", "sub/x.csv", "data/a.txt", "x.c", "grammar.y"}
	for _, m := range []struct{ text, output string }{
		{"final: out\n\ttrue\nout: in\n\ttrue\nplot: other\n\ttrue", "out"},
		{"out: in\nout: other\n\ttrue", "out"},
		{"out: in | other\n\ttrue", "out"},
		{"out: in; true other", "out"},
		{"total: $(wildcard data/*.txt) ?.csv\n\ttrue", "total"},
		{"D = res\nIN = in x.csv\n$(D)/out a &: $(IN)\n\ttrue", "res/out"},
		{"%.png: %.csv in\n\ttrue", "x.png"},
		{"%.png: %.csv\n\ttrue", "sub/x.png"},
		{"res/%.png: sub/%.csv\n\ttrue", "res/x.png"},
		{"x.png y.png: %.png: %.csv\n\ttrue", "y.png"},
		{"made.txt: %.txt: in\n\ttrue", "made.txt"},
		{"made.txt: %.txt: in\n\ttrue", "written.txt"},
		{"y.png: %.png: %.csv\n\ttrue", "x.png"},
		{"$(patsubst %.csv,res/%.png,$(wildcard *.csv)): res/%.png: %.csv\n\ttrue", "res/x.png"},
		{"x.png: %.png: %.csv\nx.png: ; true", "x.png"},
		{"%.o: in", "x.o"},
		{"IN = x.csv\n$(IN:.csv=.png): in\n\ttrue", "x.png"},
		{"include rules", "out"},
		{"out: in\n\ttrue", "source"},
		{"%.txt: %.csv in\n\ttrue", "x.txt"},
		{"%.txt: %.csv in\n\ttrue", "written.txt"},
		{"NAME ?= sum\n$(NAME).txt: in\n\ttrue", "sum.txt"},
		{"NAME ?= sum\n$(NAME).txt: in\n\ttrue", "written.txt"},
		{"$(patsubst %.csv,%.txt,$(wildcard *.csv)): in\n\ttrue", "written.txt"},
		{"NAME ?= x\nout: $(NAME).csv\n\ttrue", "out"},
		{"IN = in\nIN += x.csv\nifdef MORE\nIN += other\nendif\nout: $(IN)\n\ttrue", "out"},
		{"out: $(shell echo nothing >/dev/null) in\n\ttrue", "out"},
		{"ifdef REBUILD\nout: in\n\ttrue\nendif", "out"},
		{"a.h: in\ndefine F\n\ttrue\nendef", "a.h"},
		{"-include x.d", "vendor.o"},
		{"x.o: in", "x.o"},
		{"all:", "x.o"},
		{"all:", "x"},
		{"all:", "grammar.c"},
	} {
		for _, newer := range files {
			dir := t.TempDir()
			write(t, dir+"/p/Makefile", m.text+"\n")
			write(t, dir+"/p/rules", "out: in\n\ttrue\n")
			for _, file := range files {
				write(t, dir+"/p/"+file, "")
				setTime(t, dir+"/p/"+file, long)
			}
			setTime(t, dir+"/p/"+newer, edited)
			kept := copyOutput(t, dir, "p/"+m.output, built)
			setTime(t, dir+"/p/"+m.output, built)
			if outdated := exec.Command("make", "-qC", dir+"/p", m.output).Run() != nil; kept != outdated {
				t.Errorf("%q with a newer %s: %s keeps its time: %v; make rebuilds it: %v", m.text, newer, m.output, kept, outdated)
			}
		}
	}
}

func TestOnlyAKnownTargetKeepsItsTime(t *testing.T) {
	for _, c := range []struct {
		buildFile, text string
		original        time.Time
		others          []filetime.File
		want            bool
	}{
		{"Makefile", "out: in; true", built, nil, true},
		{"rules.mk", "out: in; true", built, nil, true},
		{"Makefile", "out: in; true", built, []filetime.File{{Path: "in", Time: long}}, false},
		{"Makefile", "out: in; true", time.Unix(7, 0), nil, false},
		{"Makefile", "$(shell echo out): in; true", built, nil, false},
		{"Makefile", "out: $(shell echo in); true", built, nil, false},
		{"Makefile", "out: $(shell echo other); true\nin: out", built, nil, false},
		{"Snakefile", "out: in; true", built, nil, false},
	} {
		dir := t.TempDir()
		write(t, filepath.Join(dir, c.buildFile), c.text)
		setTime(t, filepath.Join(dir, c.buildFile), long)
		write(t, dir+"/in", "")
		setTime(t, dir+"/in", edited)
		if kept := copyOutput(t, dir, "out", c.original, c.others...); kept != c.want {
			t.Errorf("%+v: the copy keeps its time: %v", c, kept)
		}
	}
}

// make may leave the copied file alone, and only its time then tells make that the output is outdated.
func TestACopiedFileStaysNewerThanAnOutputThatNeedsIt(t *testing.T) {
	for _, c := range []struct{ rules, output string }{
		{"out: x.csv; false\nx.csv: in; test -e $@", "out"},
		{"out: $(shell echo x.csv); false\nx.csv: in; test -e $@", "out"},
		{"out: x.csv; false\n%.csv: in missing; true", "out"},
		{"out: x.csv; false\n%.csv: in; true\nx.csv: ;", "out"},
		{"res/%.png: %.csv; false\nx.csv: in; test -e $@", "res/x.png"},
		{"$(shell echo res/out): x.csv; false\nx.csv: in; test -e $@", "res/out"},
	} {
		dir := t.TempDir()
		write(t, dir+"/p/Makefile", c.rules+"\n")
		for _, file := range []string{"in", c.output} {
			write(t, dir+"/p/"+file, "")
			setTime(t, dir+"/p/"+file, edited)
		}
		copyOutput(t, dir, "p/x.csv", built)
		if exec.Command("make", "-C", dir+"/p", c.output).Run() == nil {
			t.Errorf("%q: make does not run the recipe of %s", c.rules, c.output)
		}
	}
}

func TestOnlyAnUnconfinedSearchLooksOutside(t *testing.T) {
	top := t.TempDir()
	write(t, top+"/data/in", "")
	for _, prerequisite := range []string{"../data/in", "link/in", "link/*", top + "/data/in"} {
		for _, unconfined := range []bool{false, true} {
			dir, err := os.MkdirTemp(top, "")
			if err == nil && strings.HasPrefix(prerequisite, "link") {
				err = os.Symlink(top+"/data", dir+"/link")
			}
			if err != nil {
				t.Fatal(err)
			}
			write(t, dir+"/Makefile", "out: "+prerequisite+"; true")
			setTime(t, dir+"/Makefile", long)
			write(t, dir+"/out", "")
			Destination{Dir: dir, Unconfined: unconfined}.KeepOutdated([]filetime.File{{Path: "out", Time: built, Changed: true}})
			if info, err := os.Stat(dir + "/out"); err != nil || info.ModTime().Equal(built) != unconfined {
				t.Errorf("%s: the output must keep its time: %v (%v)", prerequisite, unconfined, err)
			}
		}
	}
}

// The race detector adds allocations of its own.
//
//skerry:test slow norace
func TestTheSearchForOutdatedFilesIsLimited(t *testing.T) {
	var words strings.Builder
	for i := range 50_000 {
		fmt.Fprintf(&words, "%%.%x ", i)
	}
	var files []filetime.File
	for i := range 50_000 {
		files = append(files, filetime.File{Path: fmt.Sprint(i, ".out"), Time: built, Changed: true})
	}
	for name, text := range map[string]string{
		"prerequisites": "%.out: " + words.String(),
		"targets":       words.String() + ": in",
		"loops":         "0.out: " + strings.Repeat("*/", 30) + "in",
		"depth":         "%.out: " + strings.Repeat("%/*/", 1000),
	} {
		dir := t.TempDir()
		write(t, dir+"/Makefile", text)
		for _, link := range []string{"a", "b", "c", "d", "e", "f", "g", "h"} {
			if err := os.Symlink(".", filepath.Join(dir, link)); err != nil {
				t.Fatal(err)
			}
		}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		Destination{Dir: dir}.KeepOutdated(files)
		runtime.ReadMemStats(&after)
		if mib := (after.TotalAlloc - before.TotalAlloc) >> 20; mib > 256 {
			t.Errorf("%s: allocated %d MiB", name, mib)
		}
	}
}

// Whatever the rules are, a file is not outdated if nothing is newer.
func FuzzKeepOutdated(f *testing.F) {
	for _, m := range makefiles {
		f.Add(m.text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		dir := t.TempDir()
		write(t, dir+"/Makefile", text)
		write(t, dir+"/out", "")
		setTime(t, dir+"/Makefile", long)
		setTime(t, dir+"/out", edited)
		setTime(t, dir, long)
		Destination{Dir: dir}.KeepOutdated([]filetime.File{{Path: "out", Time: built, Changed: true}})
		if info, err := os.Stat(dir + "/out"); err != nil || !info.ModTime().Equal(edited) {
			t.Errorf("%q outdates the file: %v", text, err)
		}
	})
}
