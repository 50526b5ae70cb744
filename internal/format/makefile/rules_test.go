package makefile

import (
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"testing"
)

// Each text is that of p/Makefile, unless the case names another file. All paths are relative to the tree's top.
var indirectTargets = []struct{ text, file, command, target, sources string }{
	{text: "ifeq ($(OS),Windows_NT)\nEXE = .exe\nendif\nprog$(EXE): in", target: "p/prog", sources: "p/prog.c"},
	{text: "ifdef A\nS = 1\nelse ifdef B\nS = 2\nendif\nout$(S): in", target: "p/out", sources: "p/out3"},
	{text: "ifdef A\nS = 1\nelse\nifdef B\nS = 2\nendif\nendif\nout$(S): in", target: "p/out", sources: "p/out3"},
	{text: "ifdef A\nS += 1\nendif\nout$(S): in", target: "p/out", sources: "p/out3"},
	{text: "ifndef B\nB = build\nendif\n$(B)/out: in", command: "B=debug make -C p debug/out", target: "p/debug/out", sources: "p/in"},
	{text: "ifndef N\n\tN = a\nelse\n\tN = b\nendif\n$(N): in", target: "p/a", sources: "p/in"},
	{text: "ifdef D\nB = ./debug\nelse\nB = ./release\nendif\n$(B)/out: in", target: "p/release/out", sources: "p/other/out"},
	{text: "L = a\nL += b c\nx$(L)y: in", target: "p/xa", sources: "p/in"},
	{text: "L = a\nL += b\nx$(L)y: in", target: "p/by", sources: "p/in"},
	{text: "$(CURDIR)/out: in", command: "make -C p $PWD/p/out", target: "p/out", sources: "p/in q/out"},
	{text: "TOP := $(shell dirname $(CURDIR))\n$(TOP)/res/out: in", command: "make -C p $PWD/res/out", target: "res/out", sources: "p/in"},
	{text: "$(CURDIR)/../res/out: in", command: "make -C p $PWD/p/../res/out", target: "res/out", sources: "p/in"},
	{text: "$(patsubst %,./res/%.txt,a): in", target: "p/res/a.txt", sources: "p/a.txt"},
	{text: "$(patsubst %,../res/%.txt,a): in", target: "res/a.txt", sources: "p/a.txt"},
	{text: "$(patsubst $(subst a,b,%.a),%.txt,x.b): in", target: "p/x.txt", sources: "p/x.b"},
	{text: "L = a.x other\n$(L:.x=.y): in", target: "p/other", sources: "p/a.x"},
	{text: "L = ../q/a.x\n$(L:.x=.y): in", target: "q/a.y", sources: "q/a.x q/b.y"},
	{text: "all: ../q/a.txt ../q/b.csv\n%.txt: in", target: "q/a.txt", sources: "q/b.csv q/c.txt"},
	{text: "all: ../q/a.csv.png\n.SUFFIXES: .in .png\n.in.png:", target: "q/a.csv.png", sources: "q/c.png"},
	{text: "all: ../q/x.o", target: "q/x.o", sources: "q/x.c"},
	{text: "%.csv:: ../q/%.csv", command: "make -C p b.csv", target: "p/b.csv", sources: "q/b.csv"},
	{text: "ifdef FORCE\n.PHONY: out\nendif\nout: in", target: "p/out", sources: "p/in"},
	{text: `out\#1: in`, target: "p/out#1", sources: "p/in"},
	{text: "res/$(shell echo 'a#b'): in", target: "p/res/a#b", sources: "p/in"},
	{text: "OUT = a\nN = OUT\n$(N) = b\n$(OUT): in", target: "p/b"},
	{text: "OUT = a\nN = X\n$(N)_FLAGS = b\n$(OUT): in", target: "p/a", sources: "p/b"},
	{text: "OUT = a\nifndef X\n\texport OUT = b\nendif\n$(OUT): in", target: "p/b", sources: "p/in"},
	{text: "OUT = a\nall:\nifndef X\nY = 1\n\texport OUT = b\nendif\n$(OUT): in", target: "p/b", sources: "p/in"},
	{text: "OUT = a\ndefine OUT\nb\nendef\n$(OUT): in", target: "p/b"},
	{text: "define TEXT\nS = 1\nendef\nout$(S): in", target: "p/out", sources: "p/in"},
	{text: "S = 1\nundefine S\nout$(S): in", target: "p/out", sources: "p/in"},
	{text: "other:\n\tS=1 true\nout$(S): in", command: "S=2 make -C p out2", target: "p/out2", sources: "p/in"},
	{text: "OUT = a\n-include my.env\n$(OUT): in", target: "p/from-env"},
	{text: ".SUFFIXES: .in\n.in:", target: "q/a.csv", file: "q/Makefile", command: "make -C q a.csv"},
	{text: "all:\n\t$(MAKE) -s -f rules other\n\nout: in", command: "make -C p all", target: "p/other"},
	{text: "all:\n\t$(MAKE) -f Makefile out && rm -f x\nout: in", target: "p/out", sources: "p/in"},
	{text: "all:\n\t$(MAKE) -f $(lastword $(MAKEFILE_LIST)) out\nout: in", target: "p/out", sources: "p/in"},
	{text: "out: p/in", file: "scripts/x.mk", command: "make -f scripts/x.mk", target: "out", sources: "p/in"},
	{text: "$(shell echo out): p/in", file: "scripts/x.mk", command: "make -f scripts/x.mk", target: "out"},
	{text: "out: p/in", file: "x.mak", command: "make -f x.mak", target: "out", sources: "p/in"},
}

func TestTargetsIncludeWhatMakeBuildsIndirectly(t *testing.T) {
	for _, c := range indirectTargets {
		dir := t.TempDir()
		if c.file == "" {
			c.file = "p/Makefile"
		}
		if c.command == "" {
			name, _ := filepath.Rel("p", c.target)
			c.command = "make -C p '" + name + "'"
		}
		const recipe = "\n\tmkdir -p '$(@D)'; touch '$@'\n"
		for name, text := range map[string]string{c.file: c.text + recipe, "p/rules": "other:" + recipe, "p/my.env": "OUT=from-env\n",
			"p/in": "", "q/b.csv": "", "q/x.c": "", "q/a.csv.in": ""} {
			write(t, filepath.Join(dir, name), text)
		}
		run := exec.Command("sh", "-c", c.command)
		run.Dir = dir
		out, _ := run.CombinedOutput() // the file shows whether it has succeeded
		if _, err := os.Stat(filepath.Join(dir, c.target)); err != nil {
			t.Errorf("%q: make has not built %s: %s", c.text, c.target, out)
		}
		targets := Read(openDir(t, dir), []string{c.file})
		if !IsBuildFile(path.Base(c.file)) || !targets.Match(c.target) {
			t.Errorf("%q: %s is no target", c.text, c.target)
		}
		for name := range strings.FieldsSeq(c.sources) {
			if targets.Match(name) {
				t.Errorf("%q: %s is a target", c.text, name)
			}
		}
	}
}

func TestPrerequisitesOutsideTheTreeAreNoticed(t *testing.T) {
	for text, want := range map[string]bool{
		"out: ~/in":                               true,
		"out: $(HOME)/in":                         true,
		"D = $(SCRATCH)/data\nout: $(D)/in":       true,
		"D ?= ../data\nout: $(D)/in":              true,
		"out: $(CURDIR)/../in":                    true,
		"out: $(addprefix ../data/,a b)":          true,
		"out: $(CURDIR)/in":                       false,
		"D ?= data\nout: $(D)/in $(MORE)":         false,
		"$(HOME)/bin/x: in\n\t$(HOME)/tool /data": false,
	} {
		if got := Read(oneText(text), []string{"Makefile"}).NeedsOutside(); got != want {
			t.Errorf("%q: got %v", text, got)
		}
	}
}

func TestIndirectPrerequisitesAreNeeded(t *testing.T) {
	for text, file := range map[string]string{
		"out: $(CURDIR)/in":                "in",
		".SUFFIXES: .csv .png\n.csv.png:":  "sub/a.csv",
		"L = a.x lib.a\nout: $(L:.x=.y)":   "lib.a",
		"ifdef A\nS = 1\nendif\nx: in$(S)": "in",
	} {
		if !Read(oneText(text), []string{"Makefile"}).Needs(file) {
			t.Errorf("%q does not need %s", text, file)
		}
	}
}
