package bindcopy

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"strings"
	"testing"
)

func encode(e Entry, content io.Reader) *bytes.Buffer {
	var stream bytes.Buffer
	_ = Writer(&stream)(e, content)
	return &stream
}

func TestVolumeRefusesUnsafeChanges(t *testing.T) {
	v := Volume{Dir: t.TempDir(), OnDisk: func(int, int) (int, int) { return -1, -1 }}
	write := func(name, text string) error {
		return v.Apply(encode(Entry{Name: name, Stamp: Stamp{Type: File, Mode: 0o600, Size: 3}}, strings.NewReader(text)))
	}
	if err := errors.Join(write("d/f", "old"), os.Symlink("d", v.Dir+"/data/link")); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{"d/f": "new", "link/g": "new", "d/short": "n"} {
		if err := write(name, text); !errors.Is(err, fs.ErrExist) {
			t.Errorf("%s: %v", name, err)
		}
	}
	for name, want := range map[string]string{"d/f": "old\x01", "link/f": "", "d/g": "", "d/short": ""} {
		var out strings.Builder
		err := v.Fetch(encode(Entry{Name: name}, nil), &out)
		if _, got, _ := strings.Cut(out.String(), "\n"); err != nil || got != want {
			t.Errorf("%s: got %q, %v", name, got, err)
		}
	}
}

func FuzzRead(f *testing.F) {
	for _, name := range []string{"caf\xe9", "../a", "/a"} {
		whole := encode(Entry{Name: name, Stamp: Stamp{Type: File, Mode: fs.ModeSetuid, Size: 3}}, strings.NewReader("abc")).Bytes()
		f.Add(whole)
		f.Add(whole[:len(whole)-2])
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		_ = Read(bytes.NewReader(data), func(e Entry, content io.Reader) error {
			if !ValidName(e.Name) || e.Mode&fs.ModeSetuid != 0 {
				t.Errorf("got %+v", e)
			}
			if content == nil {
				return nil
			}
			n, err := io.Copy(io.Discard, content)
			if err == nil && n != e.Size {
				t.Errorf("%d bytes passed for %d", n, e.Size)
			}
			return err
		})
	})
}
