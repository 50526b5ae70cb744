package consensus

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
)

// A snapshot goes to the disk while it is written, and is what the library's own
// store makes of it.
func TestSnapshotsGoToTheDiskSteadily(t *testing.T) {
	dir := t.TempDir()
	files, err := raft.NewFileSnapshotStore(dir, 2, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	store := newSteadySnapshots(files, filepath.Join(dir, "snapshots"))
	forced, most, last := 0, int64(0), int64(0)
	store.force = func(f *os.File) error {
		forced++
		info, err := f.Stat()
		if err != nil {
			return err
		}
		most, last = max(most, info.Size()-last), info.Size()
		return writeBack(f)
	}
	content := bytes.Repeat([]byte("0123456789abcdef"), (5*forceEvery+1000)/16)
	sink, err := store.Create(1, 7, 1, raft.Configuration{}, 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	for rest := content; len(rest) > 0; rest = rest[min(len(rest), 64<<10):] {
		if _, err := sink.Write(rest[:min(len(rest), 64<<10)]); err != nil {
			t.Fatal(err)
		}
	}
	for range 2 { // who writes it does, and the library
		if err := sink.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if forced < 5 || most > 2*forceEvery {
		t.Errorf("forced %d times, %d bytes at once", forced, most)
	}
	list, err := store.List()
	if err != nil || len(list) != 1 {
		t.Fatal(list, err)
	}
	_, r, err := store.Open(list[0].ID)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = r.Close() }()
	if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, content) {
		t.Errorf("%d bytes, %v", len(got), err)
	}
	sink, err = store.Create(1, 8, 1, raft.Configuration{}, 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := sink.Cancel(); err != nil {
		t.Error(err)
	}
	if list, err := store.List(); err != nil || len(list) != 1 {
		t.Error("a cancelled snapshot is there", list, err)
	}
}
