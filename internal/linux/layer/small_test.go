package layer

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestI7RemoveSmallFollowsNoLink(t *testing.T) {
	dir, outside := t.TempDir(), t.TempDir()
	kept := filepath.Join(outside, "kept")
	must(t, os.WriteFile(kept, nil, 0o600))
	must(t, os.MkdirAll(dir+"/root/upper/etc", 0o700))
	must(t, os.Symlink(outside, dir+"/root/upper/etc/link"))
	must(t, os.Symlink(outside, dir+"/link"))
	if !removeSmall(dir+"/root") || removeSmall(dir+"/link") {
		t.Error("it must remove the directory, and refuse the link")
	}
	if _, err := os.Lstat(dir + "/root"); err == nil {
		t.Error("the directory remains")
	}
	_, err := os.Lstat(kept)
	must(t, err)
}

func TestI10RemoveSmallLeavesLargeTreesToTheHelper(t *testing.T) {
	deep, wide := t.TempDir(), t.TempDir()
	must(t, os.MkdirAll(deep+strings.Repeat("/d", smallDepth), 0o700))
	for i := range smallEntries/2 + 1 {
		must(t, os.MkdirAll(fmt.Sprint(wide, "/", i, "/d"), 0o700))
	}
	if removeSmall(deep) || removeSmall(wide) {
		t.Error("it removed a tree beyond its limits")
	}
}

func TestASmallRootHasTheSizeThatTheHelperFinds(t *testing.T) {
	everywhere(t, func(t *testing.T, s site) {
		r := s.root(t, s.image(t)...)
		inside(t, r, "change")
		want, err := job{Op: opUsage, Root: r}.run(t.Context(), nil, nil)
		must(t, err)
		bytes, inodes, err := r.Usage(t.Context())
		if got := (Size{bytes, inodes}); err != nil || got != want || inodes == 0 {
			t.Errorf("got %+v, %v; want %+v", got, err, want)
		}
	})
}
