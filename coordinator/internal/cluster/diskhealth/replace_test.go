package diskhealth

import (
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"
)

// fillingLog refuses every write while full is set.
type fillingLog struct {
	raft.LogStore
	full atomic.Bool
}

func (l *fillingLog) StoreLogs(entries []*raft.Log) error {
	if l.full.Load() {
		return unix.EDQUOT
	}
	return l.LogStore.StoreLogs(entries)
}

func (l *fillingLog) DeleteRange(first, last uint64) error {
	if l.full.Load() {
		return unix.EDQUOT
	}
	return l.LogStore.DeleteRange(first, last)
}

type logWrite func(raft.LogStore) error

func appendTo(first, last uint64) logWrite {
	return func(log raft.LogStore) error {
		var entries []*raft.Log
		for index := first; index <= last; index++ {
			entries = append(entries, &raft.Log{Index: index})
		}
		return log.StoreLogs(entries)
	}
}

func deleteFrom(first, last uint64) logWrite {
	return func(log raft.LogStore) error { return log.DeleteRange(first, last) }
}

// Each case begins with entries 1 to 5. The disk is full for its last write only.
// A leader's append must fail at once, because that makes it step down.
func TestOnlyReplacementsWaitForTheDisk(t *testing.T) {
	for name, c := range map[string]struct {
		before []logWrite
		write  logWrite
		// wantEnd is the log's last index after a write that waits; 0: the write fails.
		wantEnd uint64
	}{
		"an append":                          {nil, appendTo(6, 7), 0},
		"a compaction":                       {nil, deleteFrom(1, 4), 0},
		"an append after a whole compaction": {[]logWrite{deleteFrom(1, 5)}, appendTo(6, 6), 0},
		"an append after a replacement":      {[]logWrite{deleteFrom(3, 5), appendTo(3, 3)}, appendTo(4, 4), 0},
		"a deletion of the end":              {nil, deleteFrom(4, 5), 3},
		"a replacement of the last entry":    {[]logWrite{deleteFrom(5, 5)}, appendTo(5, 6), 6},
		"a replacement of every entry":       {[]logWrite{deleteFrom(1, 5)}, appendTo(1, 2), 2},
		"a replacement of an appended entry": {[]logWrite{appendTo(6, 7), deleteFrom(7, 7)}, appendTo(7, 7), 7},
		"a replacement beside a compaction":  {[]logWrite{deleteFrom(4, 5), deleteFrom(1, 3)}, appendTo(4, 4), 4},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m, disk := New(t.TempDir(), slog.New(slog.DiscardHandler)), &fillingLog{LogStore: raft.NewInmemStore()}
				if err := appendTo(1, 5)(disk); err != nil {
					t.Fatal(err)
				}
				log, err := m.FinishReplacements(disk)
				if err != nil {
					t.Fatal(err)
				}
				for _, write := range c.before {
					if err := write(log); err != nil {
						t.Fatal(err)
					}
				}
				disk.full.Store(true)
				done := make(chan error, 1)
				go func() { done <- c.write(log) }()
				synctest.Wait()
				waited, problem := len(done) == 0, m.Problem()
				disk.full.Store(false)
				err = <-done
				if wantWait := c.wantEnd > 0; waited != wantWait || (err == nil) != wantWait {
					t.Fatalf("waited %v, want %v; error %v", waited, wantWait, err)
				}
				if end, _ := log.LastIndex(); waited && (end != c.wantEnd || problem != quotaProblem || m.Problem() != "") {
					t.Errorf("the log ends at %d, want %d; problem %q while full, %q after", end, c.wantEnd, problem, m.Problem())
				}
			})
		})
	}
}
