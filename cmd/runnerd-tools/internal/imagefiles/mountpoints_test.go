package imagefiles

import (
	"archive/tar"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/ondemand"
	"skerry.internal/internal/testkit/suitetest"
)

// The rule: whatever an image has, each path leads to a file of its type. No directory has the name of
// the regular file, so no link can make the paths contradict each other.
func TestEveryImageGetsItsMountPoints(t *testing.T) {
	t.Parallel()
	for seed := firstSeed(); seed < firstSeed()+suitetest.Size(1000, 20_000); seed++ {
		g := newGenerator(seed, 0)
		var members []member
		for _, name := range []string{"a", "b", "d", "d/a", "d/b", "d/f"} {
			h := tar.Header{Name: name, Mode: 0o755, Typeflag: pick[byte](g, tar.TypeSymlink, tar.TypeSymlink, tar.TypeDir, tar.TypeReg)}
			if name == "d" {
				h.Typeflag = tar.TypeDir
			}
			if h.Typeflag == tar.TypeSymlink {
				h.Linkname = pick(g, ".", ".", "a", "b", "d", "d/a", "d/a/d", "a/d", "/", "..")
			}
			members = append(members, member{Header: h})
		}
		l, err := stack{members}.borrow()
		must(t, err)
		index, err := ondemand.ParseIndex(l.index)
		must(t, err)
		parent := func() string { return pick(g, "/", "/a/", "/b/", "/a/a/", "/a/b/", "/d/a/", "/a/d/b/") }
		points := ondemand.MountPoints{Dirs: []string{parent() + "a", parent() + "b", parent() + "x"}, Files: []string{parent() + "f"}}
		served := newTree(&ondemand.Spec{Flat: &points}, index, time.Time{})
		for want, names := range map[uint32][]string{unix.S_IFDIR: points.Dirs, unix.S_IFREG: points.Files} {
			for _, name := range names {
				if kind, _ := served.Lstat(name); kind != want {
					t.Fatalf("seed %d: %s of %v has the type %o", seed, name, points, kind)
				}
			}
		}
	}
}
