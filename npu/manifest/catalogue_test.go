package manifest

import (
	"os"
	"strings"
	"testing"
	"time"
)

func catalogue(t *testing.T, dir string) *Catalogue {
	t.Helper()
	c, err := Load(dir, Options{})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestLoad(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "b.yaml", least)
	write(t, dir, "c.yaml", least)
	write(t, dir, "d.yml", least)
	write(t, dir, "e.yaml", "id: [")
	write(t, dir, ".swap.yaml", "nonsense")
	write(t, dir, "README", "nonsense")
	write(t, dir, "f.yaml/x", "")
	write(t, dir, "smoke.yaml", replace(least, "id: a", "id: npu.smoke_test"))
	write(t, dir, "z.yaml", replace(least, "id: a", "id: z"))
	c := catalogue(t, dir)
	var got []string
	for _, w := range c.Workloads() {
		got = append(got, w.ID+" "+strings.TrimPrefix(w.Source, dir))
	}
	if text := strings.Join(got, ", "); !strings.Contains(text, "a /b.yaml") || !strings.Contains(text, "npu.smoke_test /smoke.yaml, z /z.yaml") {
		t.Errorf("%s", text)
	}
	got = nil
	for _, p := range c.Problems() {
		got = append(got, strings.ReplaceAll(p.String(), dir+"/", ""))
	}
	want := []string{"c.yaml: id a is that of b.yaml", "d.yml: not read; rename it to *.yaml", "e.yaml:1: did not find expected node content", "f.yaml: f.yaml is not a file"}
	if strings.Join(got, "\n") != strings.Join(want, "\n") {
		t.Errorf("%q", got)
	}
	if c.Workload("z") == nil || c.Workload("y") != nil {
		t.Error("workload by id")
	}
}

// What an operator meant to restrict is not offered as it was before.
func TestBrokenManifestHidesTheBuiltInOne(t *testing.T) {
	if catalogue(t, "").Workload("npu.smoke_test") == nil {
		t.Fatal("no built-in workload")
	}
	dir := t.TempDir()
	write(t, dir, "a.yaml", replace(least, "id: a", "id: npu.smoke_test", "1h", "1 eon"))
	if c := catalogue(t, dir); c.Workload("npu.smoke_test") != nil || len(c.Problems()) != 1 {
		t.Errorf("%v", c.Problems())
	}
}

func TestNoDirectory(t *testing.T) {
	dir := t.TempDir() + "/later"
	c := catalogue(t, dir)
	if len(c.Workloads()) == 0 || len(c.Problems()) != 1 || !strings.Contains(c.Problems()[0].Detail, "no such file") {
		t.Errorf("%v", c.Problems())
	}
	if c.Stale() {
		t.Error("stale at once")
	}
	write(t, dir, "a.yaml", least)
	if !c.Stale() {
		t.Error("the directory has come")
	}
}

func TestStale(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "a.yaml", least)
	write(t, dir, "a.py", "1")
	changes := map[string]func() error{
		"another file":     func() error { return os.WriteFile(dir+"/b.yaml", nil, 0o644) },
		"a program's":      func() error { return os.WriteFile(dir+"/a.py", []byte("12"), 0o644) },
		"a time":           func() error { return os.Chtimes(dir+"/a.yaml", time.Time{}, time.Unix(1e9, 0)) },
		"a file that goes": func() error { return os.Remove(dir + "/a.py") },
	}
	for _, name := range []string{"another file", "a program's", "a time", "a file that goes"} {
		c := catalogue(t, dir)
		if c.Stale() {
			t.Error("stale before ", name)
		}
		if err := changes[name](); err != nil {
			t.Fatal(err)
		}
		if !c.Stale() {
			t.Error("not stale after ", name)
		}
	}
	if catalogue(t, "").Stale() {
		t.Error("built-in manifests are stale")
	}
}

func TestBadAssets(t *testing.T) {
	for name, host := range map[string]string{"a": "relative", "a b": "/x"} {
		if _, err := Load("", Options{Assets: map[string]string{name: host}}); err == nil {
			t.Errorf("%q at %q", name, host)
		}
	}
}
