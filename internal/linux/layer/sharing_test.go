package layer

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func (s site) pool() Pool { return Pool(filepath.Join(s.dir, "pool")) }

// addToPool gives equal content the same number.
func (s site) addToPool(content []byte) (uint64, error) {
	number := uint64(crc32.ChecksumIEEE(content))
	name := s.pool().File(number)
	if _, err := os.Stat(name); err == nil {
		return number, nil
	}
	return number, errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, content, 0o600))
}

func (s site) unpackPooled(t *testing.T, layer io.Reader) string {
	t.Helper()
	dir := s.newDir()
	must(t, s.MakePool(s.pool()))
	_, err := s.UnpackStream(t.Context(), dir, s.pool(), roomy, func(out Stream) error {
		var read bytes.Buffer
		for r := tar.NewReader(io.TeeReader(layer, &read)); ; {
			h, end := r.Next()
			if _, err := read.WriteTo(out); err != nil || end != nil {
				return err
			}
			if PlainContent(h) {
				content, readErr := io.ReadAll(r)
				read.Reset()
				number, err := s.addToPool(content)
				if err = errors.Join(readErr, err, out.Pooled(number, h.Size)); err != nil {
					return err
				}
			}
		}
	})
	must(t, err)
	return dir
}

// rearrange runs in the mounted root. All but its last step leave the content of files alone.
func rearrange() error {
	var one, two unix.Stat_t
	if err := errors.Join(unix.Stat("twin1", &one), unix.Stat("twin2", &two)); err != nil || one.Ino == two.Ino || one.Nlink != 1 || one.Blocks == 0 {
		return fmt.Errorf("equal files are %+v and %+v: %w", one, two, err)
	}
	if err := os.Mkdir(".skerry", 0o755); err != nil {
		return err
	}
	if entries, _ := os.ReadDir(".skerry"); len(entries) > 0 {
		return errors.New("the pool is visible")
	}
	err := errors.Join(os.Remove(".skerry"), os.Chmod("d/mode", 0o600), os.Rename("d/near", "d/nearer"), os.Rename("d/far", "farther"), os.Link("d/linked", "link"),
		os.Rename("d/a", "d/swap"), os.Rename("d/b", "d/a"), os.Rename("d/swap", "d/b"), os.Rename("top", "d/top"))
	if os.Rename("d", "e") == nil { // it needs redirects
		err = errors.Join(err, os.Chmod("e/late", 0o600), os.Rename("e/last", "last"))
	}
	return errors.Join(err, os.Truncate("twin1", 2))
}

//skerry:test slow
func TestSharedFilesStayApartAndSurviveASnapshot(t *testing.T) {
	everywhere(t, func(t *testing.T, s site) {
		files := []file{regular("twin1", "equal"), regular("twin2", "equal"), regular("top", "top")}
		for name := range strings.FieldsSeq("mode near far linked a b late last") {
			files = append(files, regular("d/"+name, "was "+name))
		}
		base := s.unpack(t, archive(t, files...))
		r, other := s.root(t, base), s.root(t, base)
		before := inside(t, other, "list")
		inside(t, r, "rearrange")
		want := inside(t, r, "list")
		if after := inside(t, other, "list"); after != before || !strings.Contains(want, `twin2 100644 0:0 "equal"`) {
			t.Errorf("a change reached another file:\n%s\n%s", after, want)
		}
		var diff bytes.Buffer
		must(t, r.Diff(t.Context(), &diff))
		if got := inside(t, s.root(t, s.unpack(t, &diff), base), "list"); got != want {
			t.Errorf("the snapshot has\n%s\nwant\n%s", got, want)
		}
	})
}

func TestAnImageCannotNameAPooledFile(t *testing.T) {
	everywhere(t, func(t *testing.T, s site) {
		must(t, s.MakePool(s.pool()))
		secret, err := s.addToPool([]byte("secret"))
		must(t, err)
		thief, dir := regular("thief", "honest"), typed(tar.TypeDir, "dir", "")
		thief.PAXRecords = map[string]string{paxAttrPrefix + s.overlayAttr("redirect"): redirectTo(secret), paxAttrPrefix + s.overlayAttr("metacopy"): "\x00\x04\x00\x00"}
		dir.PAXRecords = map[string]string{paxAttrPrefix + s.overlayAttr("redirect"): reserved}
		own := regular(redirectTo(uint64(crc32.ChecksumIEEE([]byte("honest")))), "forged")
		got := inside(t, s.root(t, s.unpack(t, archive(t, thief, dir)), s.unpack(t, archive(t, own))), "list")
		if strings.Contains(got, "secret") || !strings.Contains(got, `"honest"`) {
			t.Errorf("the root has\n%s", got)
		}
		// In the place of a header, its zeros would end the archive early.
		_, err = s.UnpackStream(t.Context(), s.newDir(), s.pool(), roomy, func(out Stream) error { return out.Pooled(secret, 1024) })
		if err == nil || !strings.Contains(err.Error(), errMisplacedFile.Error()) {
			t.Errorf("a misplaced file gave %v", err)
		}
	})
}
