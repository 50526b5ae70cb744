package remote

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

// archive writes a release whose programs have only a header, after completion files with the same names.
func archive(t *testing.T, dir, arch string, names []string) string {
	var b bytes.Buffer
	out := tar.NewWriter(&b)
	for _, part := range [][2]string{{"share/completions/", "complete"}, {"bin/", "\x7fELF" + strings.Repeat(" ", 14) + machines[arch]}} {
		for _, name := range names {
			out.WriteHeader(&tar.Header{Name: "skerry-1/" + part[0] + name, Size: int64(len(part[1]))})
			io.WriteString(out, part[1])
		}
	}
	out.Close()
	file := filepath.Join(dir, "skerry-1-linux-"+arch+".tar.gz")
	if err := os.WriteFile(file, b.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func TestOnlyAWholeReleaseForTheHostIsCopied(t *testing.T) {
	bin := t.TempDir()
	arm := archive(t, bin, "arm64", programs)
	for _, c := range []struct{ given, arch, want string }{
		{"", "arm64", "<nil>"},
		{"", "amd64", "add --archive"},
		{arm, "amd64", "not a program for linux-amd64"},
		{archive(t, t.TempDir(), "amd64", programs[:2]), "amd64", "no bin/coordinator"},
	} {
		r, err := FindRelease(c.given, bin, c.arch)
		if err == nil {
			err = r.pack(io.Discard)
		}
		if !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
