package layer

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// netBindService is cap_net_bind_service=ep.
const netBindService = "\x01\x00\x00\x02\x00\x04\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00"

var roomy = Size{Bytes: 1 << 30, Inodes: 1 << 20}

// file is an entry of a test archive.
type file struct {
	tar.Header
	content string
}

func regular(name, content string) file {
	return file{tar.Header{Name: name, Mode: 0o644, Size: int64(len(content))}, content}
}

func typed(kind byte, name, target string) file {
	return file{Header: tar.Header{Name: name, Typeflag: kind, Linkname: target, Mode: 0o755}}
}

func archive(t testing.TB, files ...file) *bytes.Buffer {
	t.Helper()
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for _, f := range files {
		f.ModTime = time.Unix(1e9, 0)
		must(t, w.WriteHeader(&f.Header))
		_, err := io.WriteString(w, f.content)
		must(t, err)
	}
	must(t, w.Close())
	return &out
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func names(t *testing.T, layer []byte) (list []string) {
	t.Helper()
	for r := tar.NewReader(bytes.NewReader(layer)); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return list
		}
		must(t, err)
		list = append(list, h.Name)
	}
}

func (s site) unpack(t *testing.T, layer io.Reader) string {
	t.Helper()
	if s.Sharing.Pools() {
		return s.unpackPooled(t, layer)
	}
	dir := s.newDir()
	_, err := s.Unpack(t.Context(), dir, layer, roomy)
	must(t, err)
	return dir
}

func (s site) root(t *testing.T, lower ...string) Root {
	t.Helper()
	r := Root{Host: s.Host, Dir: s.newDir(), Lower: lower}
	if _, err := r.Create(t.Context()); err != nil {
		t.Fatal(err)
	}
	return r
}

func (s site) image(t *testing.T) []string {
	t.Helper()
	setuid, tagged := regular("bin/su", "su"), regular("bin/ping", "ping")
	setuid.Mode, setuid.Uid, setuid.Gid = 0o4750, 7, 8
	tagged.PAXRecords = map[string]string{paxAttrPrefix + capabilityAttr: netBindService, paxAttrPrefix + "user.origin": "image"}
	locked := typed(tar.TypeDir, "locked", "")
	locked.Mode = 0
	base := s.unpack(t, archive(t, setuid, tagged, typed(tar.TypeLink, "bin/ping6", "bin/ping"), typed(tar.TypeSymlink, "sbin", "bin"),
		locked, regular("locked/file", "x"), typed(tar.TypeFifo, "pipe", ""), regular("gone", "x"), regular("opaque/old", "x"),
		regular("a/same", "aaa"), regular("b/same", "bbb"), regular("tree/sub/leaf", "leaf"), regular("tree/other", "x"),
		regular("edit", "before"), regular("stealth", "before"), regular("to-dir", "x"), regular("to-file/x", "x"), regular("again/old", "x")))
	top := s.unpack(t, archive(t, regular(".wh.gone", ""), regular("opaque/new", "x"), regular("opaque/.wh..wh..opq", ""), regular("tree/sub/top", "x")))
	return []string{top, base}
}

func TestImageAppearsWithOwnersAndWhiteouts(t *testing.T) {
	everywhere(t, func(t *testing.T, s site) {
		r := s.root(t, s.image(t)...)
		got := inside(t, r, "list")
		owner := map[bool]string{true: "7:8", false: "0:0"}[s.IDs.Ranged()]
		for _, want := range []string{"bin/su 104750 " + owner, `bin/ping 100644 0:0 "ping" user.origin=image capability`, "locked 40000", "opaque/new", "sbin 120777 0:0 -> bin", "pipe 10755"} {
			if !strings.Contains(got, want) {
				t.Errorf("no %q in\n%s", want, got)
			}
		}
		if strings.Contains(got, "gone") || strings.Contains(got, "opaque/old") || strings.Contains(got, ".wh.") {
			t.Errorf("a whiteout did not apply:\n%s", got)
		}
		var diff bytes.Buffer
		must(t, r.Diff(t.Context(), &diff))
		if changed := names(t, diff.Bytes()); len(changed) > 0 {
			t.Errorf("an unchanged root has the changes %q", changed)
		}
	})
}

// change runs in the mounted root.
func change(r Root) error {
	write := func(name, content string) error { return os.WriteFile(name, []byte(content), 0o644) }
	err := errors.Join(write("edit", "after"), write("stealth", "BEFORE"), os.Chtimes("stealth", time.Unix(1e9, 0), time.Unix(1e9, 0)),
		os.Remove("to-dir"), os.Mkdir("to-dir", 0o750), os.RemoveAll("to-file"), write("to-file", "file"),
		os.RemoveAll("again"), os.Mkdir("again", 0o755), write("again/new", "x"), os.Remove("bin/ping6"),
		write("new", strings.Repeat("x", 100<<10)), os.Link("new", "link"), unix.Setxattr("new", "user.note", []byte("kept"), 0),
		os.Symlink("/etc/shadow", "symlink"), os.Mkdir(".skerry", 0o755), unix.Mknod("socket", unix.S_IFSOCK|0o600, 0))
	if r.IDs.Ranged() {
		err = errors.Join(err, os.Chown("new", 1000, 1001), os.Lchown("symlink", 5, 6))
	}
	if r.Method == Copy || r.Method == Overlay && r.Privileged {
		err = errors.Join(err, os.Rename("a", "c"), os.Rename("b", "a"), os.Rename("tree/sub", "tree/renamed"),
			os.Remove("tree/renamed/top"), os.Rename("tree", "again/moved"))
	}
	return errors.Join(err, unix.Chmod("new", 0o6755))
}

//skerry:test slow
func TestDiffReproducesTheRoot(t *testing.T) {
	everywhere(t, func(t *testing.T, s site) {
		lower := s.image(t)
		r := s.root(t, lower...)
		inside(t, r, "change")
		want := inside(t, r, "list")
		for squash := range len(lower) + 1 {
			var diff bytes.Buffer
			must(t, r.Squash(t.Context(), &diff, squash))
			if changed := names(t, diff.Bytes()); squash == 0 && (slices.Contains(changed, "bin/su") || slices.Contains(changed, ".skerry/") || slices.Contains(changed, "socket")) {
				t.Errorf("the layer has too much: %q", changed)
			}
			fork := s.root(t, append([]string{s.unpack(t, &diff)}, lower[squash:]...)...)
			if got := inside(t, fork, "list"); got != want {
				t.Errorf("with %d layers squashed, the fork has\n%s\nwant\n%s", squash, got, want)
			}
		}
		used, inodes, err := r.Usage(t.Context())
		if err != nil || used < 100<<10 || used >= 200<<10 || inodes < 8 {
			t.Errorf("Usage = %d bytes, %d inodes, %v; want the new file once", used, inodes, err)
		}
		must(t, r.Remove(t.Context()))
		if _, err := os.Lstat(r.Dir); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("after Remove: %v", err)
		}
	})
}

func removeFilesOfTheRange(t *testing.T) {
	h, err := Probe(t.Context(), Options{Shim: os.Args[0], Dir: t.TempDir()})
	must(t, err)
	dir, home := filepath.Join(t.TempDir(), "layer"), typed(tar.TypeDir, "home", "")
	home.Uid = 1000
	_, err = h.Unpack(t.Context(), dir, archive(t, home, regular("home/file", "x")), roomy)
	if must(t, err); os.RemoveAll(dir) == nil {
		t.Fatal("the user needs no help")
	}
	must(t, RemoveSubordinate(t.Context(), h.Shim, dir))
}

//skerry:test slow
func TestManyLayersMount(t *testing.T) {
	everywhere(t, func(t *testing.T, s site) {
		lower := []string{s.unpack(t, archive(t, regular("bottom", "x")))}
		for range 127 {
			dir := s.newDir()
			must(t, s.mkdir(dir, 0o755))
			lower = append([]string{dir}, lower...)
		}
		if got := inside(t, s.root(t, lower...), "list"); !strings.Contains(got, "bottom") {
			t.Errorf("the root has %q", got)
		}
	})
}

func TestFlattenAddsMountPoints(t *testing.T) {
	everywhere(t, func(t *testing.T, s site) {
		links := s.unpack(t, archive(t, typed(tar.TypeSymlink, "etc/resolv.conf", "/run/absent"), typed(tar.TypeSymlink, "tmp", "/bin"), regular("opt", "x")))
		flat := Root{Host: s.Host, Dir: s.newDir()}
		flat.Method = Copy
		if _, err := flat.Create(t.Context()); err != nil {
			t.Fatal(err)
		}
		must(t, s.Flatten(t.Context(), flat.Path(), append([]string{links}, s.image(t)...), []string{"/tmp", "/opt/env"}, []string{"/etc/resolv.conf", "/sbin/tool"}))
		got := inside(t, flat, "list")
		for _, want := range []string{"tmp 40755", "opt/env 40755", "etc/resolv.conf 100644", "bin/tool 100644", "sbin 120777", "bin/su 104750", "opaque/new"} {
			if !strings.Contains(got, want) || strings.Contains(got, "opaque/old") {
				t.Errorf("want %q and no opaque/old in\n%s", want, got)
			}
		}
	})
}

// list describes the tree in the working directory, with an image's ids.
func list() error {
	return filepath.WalkDir(".", func(name string, e fs.DirEntry, err error) error {
		var st unix.Stat_t
		if err = errors.Join(err, unix.Lstat(name, &st)); err != nil || name == "." || name == ".skerry" || name == "socket" {
			return err
		}
		fmt.Printf("%s %o %d:%d", name, st.Mode, st.Uid, st.Gid)
		if e.Type().IsRegular() {
			content, err := os.ReadFile(name)
			if err != nil {
				return err
			}
			fmt.Printf(" %.20q", content)
			buf := make([]byte, 100)
			for _, attr := range []string{"user.origin", "user.note"} {
				if n, err := unix.Getxattr(name, attr, buf); err == nil {
					fmt.Printf(" %s=%s", attr, buf[:n])
				}
			}
			if n, err := unix.Getxattr(name, capabilityAttr, buf); err == nil && string(buf[4:n]) == netBindService[4:] {
				fmt.Print(" capability")
			}
			fmt.Print(" ", st.Mtim.Nano())
			if name == "link" {
				fmt.Print(" links=", st.Nlink)
			}
		} else if target, err := os.Readlink(name); err == nil {
			fmt.Print(" -> ", target)
		}
		fmt.Println()
		return nil
	})
}
