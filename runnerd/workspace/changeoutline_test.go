package workspace

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"skerry.internal/cas"
)

// outlineOf returns the lines for created files, and how many files they account for.
func outlineOf(paths []string) (lines []string, total int) {
	slices.SortFunc(paths, func(a, b string) int { return slices.Compare(strings.Split(a, "/"), strings.Split(b, "/")) })
	o := newOutline()
	for _, p := range paths {
		o.add(p, cas.Created)
	}
	bulk, listed := o.finish()
	lines, total = listed[0], len(listed[0])
	for _, b := range bulk {
		lines, total = append(lines, fmt.Sprintf("%s/ %d", b.Directory, b.CreatedCount)), total+int(b.CreatedCount)
	}
	return lines, total
}

func numbered(format string, n int) (paths []string) {
	for i := range n {
		paths = append(paths, fmt.Sprintf(format, i))
	}
	return paths
}

func TestOutlineFoldsBulkDirectories(t *testing.T) {
	for _, c := range []struct {
		paths []string
		want  string
	}{
		{append(numbered(".venv/lib/p%d/a.py", 300), "results/table.csv"), "results/table.csv, .venv/ 300"},
		{append(numbered("p/env/lib/%d", 9), "p/env/pyvenv.cfg", "p/r/t.csv"), "p/r/t.csv, p/env/ 10"},
		{append(numbered("out/frames/%d.png", 5000), "out/frames.csv", "z"), "out/frames.csv, z, out/frames/ 5000"},
		{slices.Concat(numbered("a/%d", 30), numbered("b/%d", 35), []string{"c/d"}), strings.Join(slices.Sorted(slices.Values(numbered("a/%d", 30))), ", ") + ", c/d, b/ 35"},
		{[]string{".git/HEAD", "a"}, ".git/HEAD, a"},
	} {
		if lines, total := outlineOf(c.paths); strings.Join(lines, ", ") != c.want || total != len(c.paths) {
			t.Errorf("%q of %d, want %s", lines, total, c.want)
		}
	}
	if lines, _ := outlineOf(append(numbered("f%d.png", 300), "results/table.csv")); !slices.Contains(lines, "results/table.csv") {
		t.Errorf("files in the root hide a directory: %q", lines)
	}
}

func TestOutlineIsShortAndCountsEachPathOnce(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		unique, width := map[string]bool{}, 1+r.IntN(12)
		var paths []string
		for range r.IntN(400) {
			p := ""
			for range r.IntN(4) {
				p += fmt.Sprint("d", r.IntN(width), "/")
			}
			if p += fmt.Sprint("x", r.IntN(width)); !unique[p] {
				unique[p], paths = true, append(paths, p)
			}
		}
		if lines, total := outlineOf(paths); len(lines) > outlineLines || total != len(paths) && width <= outlineLines/4 {
			t.Fatalf("%d lines for %d of %d paths", len(lines), total, len(paths))
		}
	}
}
