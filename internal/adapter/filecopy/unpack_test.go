package filecopy

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"os"
	"testing"
)

// unpackBesideVictim unpacks a symlink, a directory and a file into out, and
// checks that the directory next to it is unchanged.
func unpackBesideVictim(t *testing.T, link, target, dir, file string) error {
	t.Helper()
	parent := t.TempDir()
	if err := errors.Join(os.Mkdir(parent+"/victim", 0o755), os.WriteFile(parent+"/victim/f", []byte("mine"), 0o644)); err != nil {
		t.Fatal(err)
	}
	var data bytes.Buffer
	archive := tar.NewWriter(&data)
	for _, h := range []*tar.Header{
		{Typeflag: tar.TypeDir, Name: "."}, {Typeflag: tar.TypeSymlink, Name: link, Linkname: target},
		{Typeflag: tar.TypeDir, Name: dir}, {Typeflag: tar.TypeReg, Name: file},
	} {
		h.Mode = 0o755
		if err := archive.WriteHeader(h); err != nil {
			return err
		}
	}
	err := Unpack(&data, parent, "out", io.Discard, &RuleWatch{}, &Backups{Dir: t.TempDir()}, &DownloadTimes{})
	content, _ := os.ReadFile(parent + "/victim/f")
	beside, _ := os.ReadDir(parent)
	inside, _ := os.ReadDir(parent + "/victim")
	if string(content) != "mine" || len(beside) != 2 || len(inside) != 1 {
		t.Errorf("wrote outside the destination: %q, %v, %v", content, beside, inside)
	}
	return err
}

func TestUnpackStaysInside(t *testing.T) {
	for name, tt := range map[string]struct {
		link, target, dir, file string
		ok                      bool
	}{
		"ordinary":             {"l", "../victim", "d", "d/f", true},
		"file replaces a link": {"l", "../victim/f", "d", "l", true},
		"file below a link":    {"l", "../victim", "d", "l/f", false},
		"directory on a link":  {"l", "../victim", "l", "l/f", false},
		"link as the top":      {".", "victim", "d", "f", false},
		"parent directory":     {"l", "x", "..", "../f", false},
		"unclean name":         {"l", "x", "d", "d/../../victim/f", false},
	} {
		t.Run(name, func(t *testing.T) {
			if err := unpackBesideVictim(t, tt.link, tt.target, tt.dir, tt.file); (err == nil) != tt.ok {
				t.Errorf("error %v, want success %v", err, tt.ok)
			}
		})
	}
}

func FuzzUnpack(f *testing.F) {
	f.Add("l", "l", "l/f")
	f.Add("l", "d", "d/../l/f")
	f.Fuzz(func(t *testing.T, link, dir, file string) { _ = unpackBesideVictim(t, link, "../victim", dir, file) })
}

func TestUnpackContents(t *testing.T) {
	parent := t.TempDir()
	if err := os.WriteFile(parent+"/victim", []byte("mine"), 0o600); err != nil {
		t.Fatal(err)
	}
	var data bytes.Buffer
	archive := tar.NewWriter(&data)
	for _, h := range []*tar.Header{
		{Typeflag: tar.TypeDir, Name: "./d/"}, {Typeflag: tar.TypeReg, Name: "./d/f"}, {Typeflag: tar.TypeLink, Name: "same", Linkname: "./d/f"},
		{Typeflag: tar.TypeFifo, Name: "pipe"}, {Typeflag: tar.TypeLink, Name: "stolen", Linkname: "../victim"},
		{Typeflag: tar.TypeSymlink, Name: "up", Linkname: ".."}, {Typeflag: tar.TypeLink, Name: "stolen2", Linkname: "up/victim"},
		{Typeflag: tar.TypeReg, Name: "up/victim"},
	} {
		h.Mode = 0o4755
		if err := archive.WriteHeader(h); err != nil {
			t.Fatal(err)
		}
	}
	skipped, err := UnpackContents(&data, parent, "out", io.Discard, &RuleWatch{}, &Backups{Dir: t.TempDir()}, &DownloadTimes{})
	entries, _ := os.ReadDir(parent + "/out")
	if content, _ := os.ReadFile(parent + "/victim"); err == nil || len(skipped) != 3 || len(entries) != 3 || string(content) != "mine" {
		t.Errorf("error %v, skipped %v, entries %v, victim %q", err, skipped, entries, content)
	}
	first, _ := os.Stat(parent + "/out/d/f")
	if second, err := os.Stat(parent + "/out/same"); err != nil || !os.SameFile(first, second) || second.Mode()&os.ModeSetuid != 0 {
		t.Errorf("the hard link is %v, %v", second, err)
	}
}
