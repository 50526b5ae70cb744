package skillpack

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
)

const minimal = "---\nname: a\ndescription: d\n---\n"

func TestLimits(t *testing.T) {
	manifest := func(format string) func(int) []File {
		return func(n int) []File {
			return []File{{Path: "a/SKILL.md", Data: fmt.Appendf(nil, format, strings.Repeat("图", n))}}
		}
	}
	zeros := make([]byte, MaxFileBytes+1)
	sized := func(sizes ...int) []File {
		files := []File{{Path: "a/SKILL.md", Data: []byte(minimal)}}
		for i, n := range sizes {
			files = append(files, File{Path: fmt.Sprint("a/", i), Data: zeros[:n]})
		}
		return files
	}
	for limit, files := range map[int]func(int) []File{
		1024:      manifest("---\nname: a\ndescription: %s\n---"),
		500:       manifest("---\nname: a\ndescription: d\ncompatibility: %s\n---"),
		499:       func(n int) []File { return sized(make([]int, n)...) },
		10 << 20:  func(n int) []File { return sized(n) },
		50 << 20:  func(n int) []File { return sized(10<<20, 10<<20, 10<<20, 10<<20, n-40<<20-len(minimal)) },
		512 << 10: func(n int) []File { return []File{{Path: "a/SKILL.md", Data: fmt.Appendf(nil, "%-*s", n, minimal)}} },
		64: func(n int) []File {
			f, _ := Manifest{Name: strings.Repeat("a", n), Description: "d"}.File()
			return []File{f}
		},
	} {
		for _, n := range []int{limit, limit + 1} {
			_, unpackable := Pack(files(n))
			_, invalid := Check(files(n))
			if err := errors.Join(unpackable, invalid); (err == nil) != (n == limit) {
				t.Errorf("%d with limit %d: %v", n, limit, err)
			}
		}
	}
}

func TestUnpackRefusesUnsafeEntries(t *testing.T) {
	for _, h := range []tar.Header{{Name: "a/../../x"}, {Name: "/a/x"}, {Name: "x"}, {Name: "A/x"}, {Name: "a/d/f"}, {Name: "a/d"}, {Name: "a/d/f/g"},
		{Name: "a/l", Typeflag: tar.TypeSymlink, Linkname: "/"}, {Name: "a/l", Typeflag: tar.TypeLink, Linkname: "a/d/f"}, {Name: "a/good"}} {
		var b bytes.Buffer
		w := tar.NewWriter(&b)
		w.WriteHeader(&tar.Header{Name: "a/d/f"})
		w.WriteHeader(&h)
		w.Close()
		if _, err := Unpack(&b); (err == nil) != (h.Name == "a/good") {
			t.Errorf("%s: %v", h.Name, err)
		}
	}
}

func TestManifestAsEditorsSaveIt(t *testing.T) {
	const text = "---\nname: a\ndescription: >\n  two\n  lines\nallowed-tools: [Bash]\nother: 1\n---  \n\nSteps\n---\nMore\n"
	for _, variant := range []string{text, "\ufeff" + text, "\n" + text, strings.ReplaceAll(text, "\n", "\r\n")} {
		if m, err := ParseManifest([]byte(variant)); err != nil || m.Description != "two lines" || m.Instructions != "Steps\n---\nMore" {
			t.Errorf("%q: %+v, %v", variant, m, err)
		}
	}
}

func TestLoadZip(t *testing.T) {
	var b bytes.Buffer
	z := zip.NewWriter(&b)
	z.AddFS(fstest.MapFS{"a-main/SKILL.md": {Data: []byte(minimal)}, "a-main/run": {Mode: 0o755}, "a-main/.git/HEAD": {}, "__MACOSX/a-main/._run": {}})
	z.Close()
	name := filepath.Join(t.TempDir(), "a.zip")
	os.WriteFile(name, append(make([]byte, 25<<20-b.Len()), b.Bytes()...), 0o600)
	if files, err := Load(name); err != nil || len(files) != 2 || files[1].Path != "a/run" || !files[1].Executable {
		t.Errorf("%+v, %v", files, err)
	}
	os.Truncate(name, 25<<20+1)
	if _, err := Load(name); err == nil || !strings.Contains(err.Error(), "25 MiB") {
		t.Error(err)
	}
}

func FuzzUnpack(f *testing.F) {
	seed, _ := Pack([]File{{Path: "a/SKILL.md", Data: []byte(minimal)}})
	f.Add(seed)
	for _, metadata := range expandingMetadata {
		seed, _ = Pack([]File{{Path: "a/SKILL.md", Data: withMetadata(metadata)}})
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, archive []byte) {
		files, _ := Unpack(bytes.NewReader(archive))
		m, err := Check(files)
		for _, file := range files {
			if !filepath.IsLocal(file.Path) || err == nil && !strings.HasPrefix(filepath.Clean(file.Path), m.Name+"/") {
				t.Errorf("%q leaves the skill %q", file.Path, m.Name)
			}
		}
	})
}
