package consensus

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
)

func openLog(t *testing.T, path string) logStore {
	t.Helper()
	store, err := OpenStore(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = store.Close() })
	return logStore{store, path}
}

func entriesTo(n uint64) []*raft.Log {
	var all []*raft.Log
	for i := range n {
		all = append(all, &raft.Log{Index: i + 1, Term: 3, Data: fmt.Appendf(nil, "command number %d", i+1)})
	}
	return all
}

// Each single flipped bit in what an entry says is found, at the start and when
// it is read.
func TestDamagedEntryIsFound(t *testing.T) {
	path := filepath.Join(t.TempDir(), RaftLogFile)
	log := openLog(t, path)
	if err := log.StoreLogs(entriesTo(40)); err != nil {
		t.Fatal(err)
	}
	if err := log.LogStore.(interface{ Close() error }).Close(); err != nil {
		t.Fatal(err)
	}
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	at := bytes.Index(whole, []byte("command number 17"))
	if at < 0 {
		t.Fatal("the entry is not in the file")
	}
	for bit := range 8 * len("command number 17") {
		damaged := bytes.Clone(whole)
		for from := at; from >= 0; { // each copy that lies in the file, of which one is in use
			damaged[from+bit/8] ^= 1 << (bit % 8)
			next := bytes.Index(damaged[from+1:], []byte("command number 17"))
			if next < 0 {
				break
			}
			from += 1 + next
		}
		own := filepath.Join(t.TempDir(), RaftLogFile)
		if err := os.WriteFile(own, damaged, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := OpenStore(own); !errors.Is(err, ErrDamagedLog) || !strings.Contains(err.Error(), "entry 17") {
			t.Fatalf("bit %d: %v", bit, err)
		}
	}
}

func TestDamageIsFoundWhenRead(t *testing.T) {
	under := raft.NewInmemStore()
	log := logStore{under, "raft.db"}
	if err := log.StoreLog(entriesTo(1)[0]); err != nil {
		t.Fatal(err)
	}
	var entry raft.Log
	if err := log.GetLog(1, &entry); err != nil || entry.Extensions != nil || string(entry.Data) != "command number 1" {
		t.Fatalf("%+v %v", entry, err)
	}
	if err := under.GetLog(1, &entry); err != nil || len(entry.Extensions) == 0 {
		t.Fatalf("stored without a checksum: %+v %v", entry, err)
	}
	for name, change := range map[string]func(*raft.Log){"data": func(e *raft.Log) { e.Data = []byte("command number 2") }, "term": func(e *raft.Log) { e.Term++ },
		"type": func(e *raft.Log) { e.Type = raft.LogNoop }, "checksum": func(e *raft.Log) { e.Extensions[5] ^= 1 }, "magic": func(e *raft.Log) { e.Extensions[0] ^= 1 }} {
		bad := entry
		bad.Extensions = bytes.Clone(entry.Extensions)
		change(&bad)
		if err := under.StoreLog(&bad); err != nil {
			t.Fatal(err)
		}
		var out raft.Log
		if err := log.GetLog(1, &out); !errors.Is(err, ErrDamagedLog) {
			t.Errorf("%s: %v", name, err)
		}
		if err := log.StoreLog(&bad); err == nil {
			t.Errorf("%s: stored what a leader sent damaged", name)
		}
	}
}

// Entries of a version that had no checksums open, and so do those that a leader
// of that version sends of a file with checksums.
func TestEntriesWithoutChecksums(t *testing.T) {
	path := filepath.Join(t.TempDir(), RaftLogFile)
	log := openLog(t, path)
	all := entriesTo(4)
	if err := log.LogStore.StoreLogs(all[:2]); err != nil {
		t.Fatal(err)
	}
	sent := *all[2]
	sent.Extensions = sumOf(&sent)
	if err := log.StoreLogs([]*raft.Log{&sent, all[3]}); err != nil {
		t.Fatal(err)
	}
	if err := log.LogStore.(interface{ Close() error }).Close(); err != nil {
		t.Fatal(err)
	}
	log = openLog(t, path)
	for i := range uint64(4) {
		var entry raft.Log
		if err := log.GetLog(i+1, &entry); err != nil || !bytes.Equal(entry.Data, all[i].Data) || entry.Extensions != nil {
			t.Errorf("%+v %v", entry, err)
		}
	}
}

// counting is a log store that tells each deletion.
type counting struct {
	raft.LogStore
	deleted [][2]uint64
	fail    int // the number of the deletion that fails; 0: none
}

func (c *counting) DeleteRange(first, last uint64) error {
	c.deleted = append(c.deleted, [2]uint64{first, last})
	if len(c.deleted) == c.fail {
		return errors.New("cut off")
	}
	return c.LogStore.DeleteRange(first, last)
}

// Compaction deletes a few entries at a time, so that writes go in between, and
// what a crash leaves of the log has no hole.
func TestLogIsDeletedInSlices(t *testing.T) {
	const n = 3*deletedAtOnce + 100
	for name, c := range map[string]struct{ first, last, wantFirst, wantLast uint64 }{
		"old end": {1, n - 10, n - 9, n}, "old end, from before": {0, n - 10, n - 9, n}, "new end": {11, n, 1, 10}, "new end, beyond": {11, n + 5, 1, 10},
		"all": {1, n, 0, 0}, "few": {1, 3, 4, n}, "one": {n, n, 1, n - 1}, "none": {n + 1, n + 5, 1, n},
	} {
		for fail := range 5 {
			store := &counting{LogStore: raft.NewInmemStore(), fail: fail}
			log := logStore{store, "raft.db"}
			if err := log.StoreLogs(entriesTo(n)); err != nil {
				t.Fatal(err)
			}
			err := log.DeleteRange(c.first, c.last)
			first, _ := log.FirstIndex()
			last, _ := log.LastIndex()
			if cut := fail > 0 && fail <= len(store.deleted); cut != (err != nil) {
				t.Fatalf("%s, fail %d: %v", name, fail, err)
			} else if !cut && (first != c.wantFirst || last != c.wantLast) {
				t.Errorf("%s: left %d to %d, want %d to %d", name, first, last, c.wantFirst, c.wantLast)
			}
			for _, d := range store.deleted {
				if d[1]-d[0] >= deletedAtOnce {
					t.Errorf("%s: %d entries at once", name, d[1]-d[0]+1)
				}
			}
			for i := first; i > 0 && i <= last; i++ {
				if err := log.GetLog(i, &raft.Log{}); err != nil {
					t.Fatalf("%s, fail %d: a hole at %d of %d to %d", name, fail, i, first, last)
				}
			}
		}
	}
}

// A damaged newest snapshot is told, with what can be done, instead of an older
// state or a panic.
func TestDamagedSnapshotIsRefused(t *testing.T) {
	for name, c := range map[string]struct {
		logFrom uint64
		damage  func(dir string) error
		says    string
	}{
		"state, log goes back":  {1, func(d string) error { return flipByte(d + "/state.bin") }, "move that directory away"},
		"state, log is shorter": {15, func(d string) error { return flipByte(d + "/state.bin") }, "join again"},
		"description":           {15, func(d string) error { return os.WriteFile(d+"/meta.json", []byte("{"), 0o600) }, "join again"},
		"no state":              {1, func(d string) error { return os.Remove(d + "/state.bin") }, "move that directory away"},
		"nothing":               {15, func(string) error { return nil }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			store, err := raft.NewFileSnapshotStore(dir, snapshotsKept, io.Discard)
			if err != nil {
				t.Fatal(err)
			}
			for _, index := range []uint64{10, 20} {
				sink, err := store.Create(1, index, 1, raft.Configuration{}, 1, nil)
				if err != nil {
					t.Fatal(err)
				}
				if _, err := sink.Write([]byte("the state")); err != nil {
					t.Fatal(err)
				}
				if err := sink.Close(); err != nil {
					t.Fatal(err)
				}
			}
			list, err := store.List()
			if err != nil || len(list) != 2 || list[0].Index != 20 {
				t.Fatal(list, err)
			}
			log := raft.NewInmemStore()
			for i := c.logFrom; i < 25; i++ {
				if err := log.StoreLog(&raft.Log{Index: i, Term: 1}); err != nil {
					t.Fatal(err)
				}
			}
			if err := c.damage(filepath.Join(dir, "snapshots", list[0].ID)); err != nil {
				t.Fatal(err)
			}
			err = checkSnapshots(filepath.Join(dir, "snapshots"), store, log)
			if c.says == "" {
				if err != nil {
					t.Error(err)
				}
				return
			}
			if !errors.Is(err, ErrDamagedSnapshot) || !strings.Contains(err.Error(), c.says) || !strings.Contains(err.Error(), list[0].ID) {
				t.Errorf("%v", err)
			}
		})
	}
}

func flipByte(path string) error {
	b, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	b[len(b)/2] ^= 1
	return os.WriteFile(path, b, 0o600)
}

// BenchmarkCheckLog is what a start needs to read a log of the usual length.
func BenchmarkCheckLog(b *testing.B) {
	path := filepath.Join(b.TempDir(), RaftLogFile)
	store, err := OpenStore(path)
	if err != nil {
		b.Fatal(err)
	}
	log := logStore{store, path}
	data := bytes.Repeat([]byte("x"), 400)
	const n = 32_768
	for from := uint64(1); from <= n; from += 1024 {
		var batch []*raft.Log
		for i := range uint64(1024) {
			batch = append(batch, &raft.Log{Index: from + i, Term: 1, Data: data})
		}
		if err := log.StoreLogs(batch); err != nil {
			b.Fatal(err)
		}
	}
	if err := store.Close(); err != nil {
		b.Fatal(err)
	}
	for b.Loop() {
		if err := checkLogFile(path); err != nil {
			b.Fatal(err)
		}
	}
}
