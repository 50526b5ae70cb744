package cas

import (
	"errors"
	"math"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

func TestFootprintsCountEachObjectOnce(t *testing.T) {
	s, dir := openStore(t, t.TempDir(), Config{}), t.TempDir()
	writeFile(t, dir+"/chunked", string(randomBytes(1, 3<<20)))
	writeFile(t, dir+"/sub/copy", string(randomBytes(1, 3<<20)))
	writeFile(t, dir+"/zeros", string(make([]byte, 1<<20)))
	old := snapshot(t, s, dir, "").Tree
	must(t, os.Remove(dir+"/zeros"))
	writeFile(t, dir+"/new", string(randomBytes(2, 1<<20)))
	head := snapshot(t, s, dir, "").Tree
	got, err := s.Footprints(t.Context(), []Digest{head, old, head, DigestOf([]byte("missing"))})
	must(t, err)
	for i, want := range []int64{4 << 20, 0} {
		if extra := got[i].Bytes - want; extra <= 0 || extra > 4096 {
			t.Errorf("tree %d takes %d bytes, want %d and its metadata", i, got[i].Bytes, want)
		}
	}
	if got[1].Objects != 2 || got[2] != (Footprint{}) || got[3] != (Footprint{}) {
		t.Errorf("footprints %+v", got)
	}
}

func TestSnapshotKeepsSpaceFree(t *testing.T) {
	disk, path := t.TempDir(), t.TempDir()
	mountMemory(t, "tmpfs", disk)
	must(t, unix.Mount("", disk, "", unix.MS_REMOUNT, "size=48m"))
	s := openStore(t, disk, Config{})
	dir, err := os.Open(path)
	must(t, err)
	defer dir.Close()
	writeFile(t, path+"/small", string(randomBytes(1, 8<<20)))
	_, err = s.Snapshot(t.Context(), dir, SnapshotOptions{KeepFree: math.MaxInt64})
	must(t, err)
	writeFile(t, path+"/large", string(randomBytes(2, 36<<20)))
	_, err = s.Snapshot(t.Context(), dir, SnapshotOptions{KeepFree: 16 << 20})
	if space := (*SpaceError)(nil); !errors.As(err, &space) || !errors.Is(err, unix.ENOSPC) || space.Need < 36<<20 || s.freeBytes() < 8<<20 {
		t.Fatalf("a large snapshot left %d bytes: %v", s.freeBytes(), err)
	}
}
