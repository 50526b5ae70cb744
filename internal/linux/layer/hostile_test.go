package layer

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/testkit/suitetest"
)

//skerry:test slow
func TestBadLayersAreRefusedWithTheirCause(t *testing.T) {
	everywhere(t, func(t *testing.T, s site) {
		outside := t.TempDir()
		secret := filepath.Join(outside, "secret")
		must(t, os.WriteFile(secret, []byte("host"), 0o600))
		for _, c := range []struct {
			cause string
			layer io.Reader
		}{
			{`contains ".."`, archive(t, regular("../escape", "x"))},
			{`contains ".."`, archive(t, typed(tar.TypeLink, "link", "../../secret"))},
			{"hard link to", archive(t, typed(tar.TypeLink, "link", secret))},
			{"through a symbolic link", archive(t, typed(tar.TypeSymlink, "out", outside), regular("out/secret", "image"))},
			{"through a symbolic link", archive(t, typed(tar.TypeSymlink, "out", outside), regular("out/.wh.secret", ""))},
			{"names no file", archive(t, regular("dir/.wh...", ""))},
			{"too many levels", archive(t, typed(tar.TypeSymlink, "loop", "loop"), regular("loop/x", "x"))},
			{"too large", archive(t, regular("big", strings.Repeat("0", 2000)))},
			{"too large", archive(t, regular(strings.Repeat("d/", 20)+"x", ""))},
			{"too long", archive(t, regular(strings.Repeat("d/", 3000)+"x", ""))},
			{"unexpected EOF", io.LimitReader(archive(t, regular("cut", "content")), 515)},
			{"not a valid tar", strings.NewReader(strings.Repeat("junk", 200))},
		} {
			_, err := s.Unpack(t.Context(), s.newDir(), c.layer, Size{Bytes: 1000, Inodes: 10})
			if err == nil || !strings.Contains(err.Error(), c.cause) || strings.Contains(err.Error(), s.dir) {
				t.Errorf("got %v, want %q without a host path", err, c.cause)
			}
		}
		s.unpack(t, archive(t, typed(tar.TypeSymlink, "file", secret), regular("file", "image")))
		if content, err := os.ReadFile(secret); string(content) != "host" {
			t.Errorf("the host's file has %q, %v", content, err)
		}
	})
}

func TestDevicesAndOverlayAttributesAreDropped(t *testing.T) {
	everywhere(t, func(t *testing.T, s site) {
		dir, device := typed(tar.TypeDir, "dir", ""), typed(tar.TypeChar, "null", "")
		device.Devmajor, device.Devminor, dir.PAXRecords = 1, 3, map[string]string{paxAttrPrefix + "user.kept": "y"}
		for _, name := range []string{"user.overlay.opaque", "trusted.overlay.opaque", "user.fuseoverlayfs.opaque", "user.containers.override_stat"} {
			dir.PAXRecords[paxAttrPrefix+name] = "y"
		}
		top := s.unpack(t, archive(t, dir, device, typed(tar.TypeSymlink, ".skerry", "/")))
		if entries, err := os.ReadDir(top); err != nil || len(entries) != 1 {
			t.Errorf("the layer has %v, %v", entries, err)
		}
		if got := sized(func(buf []byte) (int, error) { return unix.Listxattr(top+"/dir", buf) }); !strings.Contains(got, "user.kept") || strings.Contains(got, "over") {
			t.Errorf("the directory has the attributes %q", got)
		}
	})
}

// nest makes a tree that is deeper than a path can be long.
func nest() error {
	for range 300 {
		name := strings.Repeat("d", 20)
		if err := errors.Join(os.Mkdir(name, 0o700), unix.Chdir(name)); err != nil {
			return err
		}
	}
	return nil
}

//skerry:test slow
func TestDeepTreeIsMeasuredAndRemoved(t *testing.T) {
	everywhere(t, func(t *testing.T, s site) {
		r := s.root(t, s.unpack(t, archive(t)))
		// fuse-overlayfs refuses such a tree itself, so it is made in the upper directory.
		direct := Root{Host: s.Host, Dir: s.newDir()}
		direct.Method = Copy
		if _, err := direct.Create(t.Context()); err != nil {
			t.Fatal(err)
		}
		inside(t, direct, "nest")
		must(t, unix.Rename(direct.Path(), r.upper()))
		if _, inodes, err := r.Usage(t.Context()); err != nil || inodes != 300 {
			t.Errorf("Usage = %d inodes, %v", inodes, err)
		}
		if err := r.Diff(t.Context(), io.Discard); !errors.Is(err, unix.ENAMETOOLONG) {
			t.Errorf("Diff = %v", err)
		}
		must(t, r.Remove(t.Context()))
	})
}

func FuzzUnpack(f *testing.F) {
	f.Add(archive(f, typed(tar.TypeSymlink, "up", ".."), regular("up/escape", "x"), typed(tar.TypeLink, "link", "escape"), regular("d/.wh.x", "")).Bytes())
	self, err := os.Executable()
	must(f, err)
	h, err := Probe(f.Context(), Options{Shim: self, Dir: f.TempDir(), FirstID: testFirstID})
	suitetest.Require(f, "a user namespace", err)
	f.Fuzz(func(t *testing.T, layer []byte) {
		r := Root{Host: h, Dir: filepath.Join(t.TempDir(), "layer")}
		_, err := h.Unpack(t.Context(), r.Dir, bytes.NewReader(layer), Size{Bytes: 1 << 20, Inodes: 100})
		if refusal := (*Error)(nil); err != nil && !errors.As(err, &refusal) {
			t.Errorf("the helper crashed: %v", err)
		}
		must(t, r.Remove(t.Context()))
		if left, err := os.ReadDir(filepath.Dir(r.Dir)); err != nil || len(left) > 0 {
			t.Errorf("outside the layer: %v, %v", left, err)
		}
	})
}

func TestFilesFollowAReplacedParent(t *testing.T) {
	everywhere(t, func(t *testing.T, s site) {
		top := s.unpack(t, archive(t, typed(tar.TypeDir, "a", ""), typed(tar.TypeDir, "b", ""),
			typed(tar.TypeSymlink, "link", "a"), regular("link/first", "1"),
			typed(tar.TypeSymlink, "link", "b"), regular("link/second", "2")))
		for _, name := range []string{"a/first", "b/second"} {
			if _, err := os.Lstat(filepath.Join(top, name)); err != nil {
				t.Error(err)
			}
		}
	})
}
