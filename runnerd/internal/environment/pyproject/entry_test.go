package pyproject

import (
	"path/filepath"
	"testing"
)

func TestParse(t *testing.T) {
	for text, want := range map[string]Entry{
		".": {Path: "."}, "./": {Path: "."}, "/workspace": {Path: "."}, "/workspace/a": {Path: "a"}, "libs/a/": {Path: "libs/a"},
		"-e .[a, b]": {Path: ".", Editable: true, Extras: "a,b"}, "--editable=sub": {Path: "sub", Editable: true},
		"x-1-py3-none-any.whl[a]": {Path: "x-1-py3-none-any.whl", File: true, Extras: "a"}, "./dist/x-1.tar.gz": {Path: "dist/x-1.tar.gz", File: true},
		"numpy": {}, "zope.interface[a]": {}, "conda-forge/linux-64::x": {}, "git+https://git.example/x.zip": {}, "x==1/2": {}, "-r a/b": {},
	} {
		if got, ok, err := Parse("f", text); err != nil || got != want || ok != (want != Entry{}) {
			t.Errorf("%q: %+v, %v, %v", text, got, ok, err)
		}
	}
	for _, text := range []string{"..", "a/../../b", "/etc", "/workspace2/a", ".[-x]", "-e x-1.tar.gz", "x.whl", "./a b.zip", "./a\nb"} {
		if _, _, err := Parse("f", text); err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add("-e /workspace/a/../b[c,d]")
	f.Fuzz(func(t *testing.T, text string) {
		if e, ok, err := Parse("f", text); ok && err == nil && !filepath.IsLocal(e.Path) {
			t.Errorf("%q leads to %q", text, e.Path)
		}
	})
}
