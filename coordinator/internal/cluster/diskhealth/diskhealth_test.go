package diskhealth

import (
	"io/fs"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"
)

func TestClassify(t *testing.T) {
	for want, stat := range map[string]unix.Statfs_t{
		"":                                       {Bsize: 4096},
		"disk full: 8 KiB free in data_dir":      {Bsize: 4096, Blocks: 1 << 20, Bavail: 2},
		"disk full: no free inodes in data_dir":  {Bsize: 4096, Blocks: 1 << 20, Bavail: 1 << 19, Files: 10},
		"data_dir is on a read-only file system": {Flags: unix.ST_RDONLY},
	} {
		if got := classify(&stat); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// overQuota refuses writes until its quota is raised.
type overQuota struct {
	*raft.InmemStore
	raised atomic.Bool
}

func (q *overQuota) write() error {
	if q.raised.Load() {
		return nil
	}
	return &fs.PathError{Op: "write", Path: "raft.db", Err: unix.EDQUOT}
}

func (q *overQuota) StoreLogs([]*raft.Log) error    { return q.write() }
func (q *overQuota) SetUint64([]byte, uint64) error { return q.write() }

const quotaProblem = "cannot write the Raft log: disk quota exceeded"

func TestFailedAppendIsReportedUntilOneSucceeds(t *testing.T) {
	m, disk := New(t.TempDir(), slog.New(slog.DiscardHandler)), &overQuota{}
	if err := m.Log(disk).StoreLog(&raft.Log{}); err == nil || m.Problem() != quotaProblem {
		t.Errorf("over quota: error %v, problem %q", err, m.Problem())
	}
	disk.raised.Store(true)
	if err := m.Log(disk).StoreLog(&raft.Log{}); err != nil || m.Problem() != "" {
		t.Errorf("within quota: error %v, problem %q", err, m.Problem())
	}
}

func TestTermWaitsForTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, disk := New(t.TempDir(), slog.New(slog.DiscardHandler)), &overQuota{}
		done := make(chan error, 1)
		go func() { done <- m.Stable(disk).SetUint64([]byte("CurrentTerm"), 2) }()
		synctest.Wait()
		if len(done) > 0 || m.Problem() != quotaProblem {
			t.Errorf("over quota: returned %v, problem %q", len(done) > 0, m.Problem())
		}
		disk.raised.Store(true)
		if err := <-done; err != nil || m.Problem() != "" {
			t.Errorf("within quota: error %v, problem %q", err, m.Problem())
		}
	})
}
