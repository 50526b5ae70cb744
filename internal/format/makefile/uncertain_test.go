package makefile

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func readMakefile(t *testing.T, text string) *Targets {
	t.Helper()
	dir := t.TempDir()
	write(t, filepath.Join(dir, "Makefile"), text+"\n")
	return Read(openDir(t, dir), []string{"Makefile"})
}

func TestOnlyTheTargetsOfAnUnseenPrerequisiteAreUncertain(t *testing.T) {
	const known = "known: in $(wildcard *.csv)\n\ttrue\n"
	for _, c := range []struct{ text, certain, uncertain string }{
		{"out: $(shell cat list)\n\ttrue", "known", "out"},
		{"D := $(shell find data)\nout: in\n\ttrue\nout: $(D:.csv=.tsv)", "known", "out"},
		{"%.png: %.csv $(shell cat list)\n\ttrue", "known", "a.png sub/a.png"},
		{"ifdef A\nout: in\nendif", "known", "out"},
		{"ifdef A\nD = a\nelse\nD = b\nendif\nout: $(D)/in\n\ttrue", "known", "out"},
		{"out: mid\n\ttrue\nmid: in\n\ttrue", "known mid", "out"},
		{"%.png: %.mid\n\ttrue\n%.mid: in\n\ttrue", "known", "a.png"},
		{"$(shell echo known): other", "", "known out"},
		{"-include a.d", "", "known out"},
		{"include missing.mk", "", "known out"},
		{"$(eval known: other)", "", "known"},
		{".SUFFIXES: .csv .png\n.csv.png:\n\ttrue", "", "a.png"},
		{".PHONY: all\n.DELETE_ON_ERROR:\nall: $(shell cat list)", "known", ""},
	} {
		targets := readMakefile(t, known+c.text)
		for files, want := range map[string]bool{c.certain: true, c.uncertain: false} {
			for file := range strings.FieldsSeq(files) {
				if got := targets.Uncertain(slices.Values([]string{file})); (len(got) == 0) != want {
					t.Errorf("%q: Uncertain(%s) = %v", c.text, file, got)
				}
			}
		}
	}
}
