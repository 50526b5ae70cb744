package dockerfile

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// archiveOf takes NAME=CONTENT, NAME>SYMLINK and NAME&HARDLINK.
func archiveOf(entries ...string) *bytes.Buffer {
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for _, entry := range entries {
		i := strings.IndexAny(entry, "=>&")
		h, rest := &tar.Header{Name: entry[:i], Mode: 0o4111}, entry[i+1:]
		switch entry[i] {
		case '=':
			h.Size = int64(len(rest))
		case '>':
			h.Typeflag, h.Linkname = tar.TypeSymlink, rest
		case '&':
			h.Typeflag, h.Linkname = tar.TypeLink, rest
		}
		w.WriteHeader(h)
		io.WriteString(w, rest[:h.Size])
	}
	w.Close()
	return &out
}

func TestUnpack(t *testing.T) {
	_, c, err := Unpack(archiveOf("Dockerfile=FROM a", ".dockerignore=*", "a/b=old", "l>/a", "l/b=new", "h&a/b"), t.TempDir(), "Dockerfile")
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	source, err := c.source(".", false)
	if err != nil {
		t.Fatal(err)
	}
	var got string
	err = source.Walk(func(h *tar.Header, r io.Reader) error {
		content, err := io.ReadAll(r)
		got += fmt.Sprintf("%s:%o:%s ", h.Name, h.Mode, content)
		return err
	})
	if want := "a:755: a/b:4111:new h:4111:new l:4111: "; err != nil || got != want {
		t.Errorf("got %q and %v, want %q", got, err, want)
	}
}

func TestUnpackStaysInItsDirectory(t *testing.T) {
	parent := t.TempDir()
	outside := filepath.Join(parent, "outside")
	if err := os.WriteFile(outside, []byte("FROM a"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, entries := range [][]string{{"../outside=x"}, {outside + "=x"}, {"l>..", "l/outside=x"}, {"l>" + outside, "l=x"}, {"Dockerfile>" + outside}, {"Dockerfile&../outside"}} {
		dir, _ := os.MkdirTemp(parent, "")
		_, _, err := Unpack(archiveOf(entries...), dir, "Dockerfile")
		if text, _ := os.ReadFile(outside); err == nil || string(text) != "FROM a" {
			t.Errorf("%q: got %v, and the outside file has %q", entries, err, text)
		}
	}
}
