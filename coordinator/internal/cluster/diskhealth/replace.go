package diskhealth

import (
	"fmt"

	"github.com/hashicorp/raft"
)

// FinishReplacements returns store with one rule added: a write that deletes or
// replaces the last entries of the log is repeated until it succeeds.
//
// A follower replaces the entries that conflict with its leader's by a deletion
// and an append. If it stops in between, the Raft library still counts on the
// deleted entries, and rejects every later append until the process restarts.
func (m *Monitor) FinishReplacements(store raft.LogStore) (raft.LogStore, error) {
	end, err := store.LastIndex()
	if err != nil {
		return nil, fmt.Errorf("read raft log: %w", err)
	}
	return &finishingLog{LogStore: store, monitor: m, end: end}, nil
}

type finishingLog struct {
	raft.LogStore
	monitor *Monitor
	// end is the last index of the latest append. Only Raft's main loop appends.
	end uint64
}

// DeleteRange implements raft.LogStore.
func (l *finishingLog) DeleteRange(first, last uint64) error {
	remove := func() error { return l.LogStore.DeleteRange(first, last) }
	end, err := l.LastIndex()
	if err != nil {
		return err
	}
	if last < end {
		return remove()
	}
	l.monitor.awaitDisk("cannot delete Raft log entries; waiting for the disk", &l.monitor.log, remove)
	return nil
}

// StoreLog implements raft.LogStore.
func (l *finishingLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements raft.LogStore.
func (l *finishingLog) StoreLogs(entries []*raft.Log) error {
	if len(entries) == 0 {
		return nil
	}
	store := func() error { return l.LogStore.StoreLogs(entries) }
	if entries[0].Index <= l.end {
		l.monitor.awaitDisk("cannot replace Raft log entries; waiting for the disk", &l.monitor.log, store)
	} else if err := store(); err != nil {
		return err
	}
	l.end = entries[len(entries)-1].Index
	return nil
}
