package coordinator

import (
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"
)

// slowDisk is a log store that can be made to hang or to refuse entries.
type slowDisk struct {
	mu   sync.Mutex
	gate chan struct{}
	// held counts the writes that had to wait.
	held atomic.Int32
	// While full is set, writes of entries fail, and refused counts them.
	full    atomic.Bool
	refused atomic.Int32
	// store is the log that it wrapped last.
	store raft.LogStore
}

func newSlowDisk() *slowDisk { return &slowDisk{} }

func (d *slowDisk) wrap(store raft.LogStore) raft.LogStore {
	d.store = store
	return hangingLog{store, d}
}

// hang makes writes wait until release.
func (d *slowDisk) hang() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.gate == nil {
		d.gate = make(chan struct{})
	}
}

func (d *slowDisk) release() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.gate != nil {
		close(d.gate)
		d.gate = nil
	}
}

type hangingLog struct {
	raft.LogStore
	disk *slowDisk
}

// StoreLogs implements raft.LogStore.
func (l hangingLog) StoreLogs(entries []*raft.Log) error {
	l.disk.mu.Lock()
	gate := l.disk.gate
	l.disk.mu.Unlock()
	if gate != nil {
		l.disk.held.Add(1)
		<-gate
	}
	if l.disk.full.Load() {
		l.disk.refused.Add(1)
		return unix.ENOSPC
	}
	return l.LogStore.StoreLogs(entries)
}
