// Package diskhealth reports whether a coordinator can store its Raft state.
package diskhealth

import (
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"
)

const (
	// minFree is the free space in bytes below which a disk counts as full. File
	// systems refuse writes before they report zero.
	minFree = 4 << 20
	// writeRetry is the pause between attempts at a write that must not fail.
	writeRetry = 100 * time.Millisecond
)

// Monitor watches one data directory. File system statistics reveal a full disk
// while the cluster is idle; failed writes reveal quotas and I/O errors.
type Monitor struct {
	dir    string
	logger *slog.Logger
	// The results of the latest writes.
	log, term atomic.Pointer[error]
	// logFile is the path of the log, or ""; reserved is when reserve last ran.
	logFile  string
	reserved atomic.Pointer[time.Time]
}

// New returns a Monitor for dir.
func New(dir string, logger *slog.Logger) *Monitor { return &Monitor{dir: dir, logger: logger} }

// Problem returns why the disk is unusable, or "" if it is usable.
func (m *Monitor) Problem() string {
	var fs unix.Statfs_t
	if err := unix.Statfs(m.dir, &fs); err != nil {
		return "data_dir is inaccessible: " + err.Error()
	}
	if problem := classify(&fs); problem != "" {
		return problem
	}
	for _, err := range []*error{m.log.Load(), m.term.Load()} {
		if err != nil && *err != nil {
			return "cannot write the Raft log: " + cause(*err)
		}
	}
	return ""
}

// classify ignores totals of zero, which mean that there is no fixed limit.
func classify(fs *unix.Statfs_t) string {
	switch free := fs.Bavail * uint64(fs.Bsize); {
	case fs.Flags&unix.ST_RDONLY != 0:
		return "data_dir is on a read-only file system"
	case fs.Blocks > 0 && free < minFree:
		return fmt.Sprintf("disk full: %d KiB free in data_dir", free>>10)
	case fs.Files > 0 && fs.Ffree == 0:
		return "disk full: no free inodes in data_dir"
	}
	return ""
}

// cause omits host paths, because API callers see the text.
func cause(err error) string {
	if errno, ok := errors.AsType[unix.Errno](err); ok {
		return errno.Error()
	}
	return "see the coordinator's log"
}

// Log returns store with its writes monitored.
func (m *Monitor) Log(store raft.LogStore) raft.LogStore { return logStore{store, m} }

type logStore struct {
	raft.LogStore
	monitor *Monitor
}

// StoreLog implements raft.LogStore.
func (s logStore) StoreLog(entry *raft.Log) error { return s.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements raft.LogStore.
func (s logStore) StoreLogs(entries []*raft.Log) error {
	err := s.LogStore.StoreLogs(entries)
	s.monitor.log.Store(&err)
	s.monitor.reserve()
	return err
}

// Stable returns store with its writes of terms monitored and retried until they
// succeed. Raft panics if it cannot store a term, and a crashed coordinator could
// not report the cause.
func (m *Monitor) Stable(store raft.StableStore) raft.StableStore { return stableStore{store, m} }

type stableStore struct {
	raft.StableStore
	monitor *Monitor
}

// SetUint64 implements raft.StableStore.
func (s stableStore) SetUint64(key []byte, value uint64) error {
	s.monitor.awaitDisk("cannot store the Raft term; waiting for the disk", &s.monitor.term, func() error { return s.StableStore.SetUint64(key, value) })
	return nil
}

// awaitDisk repeats write until it succeeds. It keeps each result in latest, and logs message at the first failure.
func (m *Monitor) awaitDisk(message string, latest *atomic.Pointer[error], write func() error) {
	for first := true; ; first = false {
		err := write()
		latest.Store(&err)
		if err == nil {
			return
		}
		if first {
			m.logger.Error(message, "error", err)
		}
		time.Sleep(writeRetry)
	}
}
