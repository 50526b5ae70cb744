package consensus

import (
	"bufio"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/encoding/protodelim"

	"skerry.internal/internal/base/pause"
	"skerry.internal/internal/base/retry"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// guardRetry is the pause after a snapshot that failed, as on a full disk or during a change of members.
const guardRetry = time.Second

// versionedFSM signals when the command version may have changed.
type versionedFSM struct {
	fsm
	changed chan<- struct{}
}

// Apply implements raft.FSM.
func (f versionedFSM) Apply(entry *raft.Log) any { return f.ApplyBatch([]*raft.Log{entry})[0] }

// ApplyBatch implements raft.BatchingFSM.
func (f versionedFSM) ApplyBatch(logs []*raft.Log) []any {
	before := f.state.Read().ActiveVersion()
	responses := f.fsm.ApplyBatch(logs)
	if f.state.Read().ActiveVersion() != before {
		f.signal()
	}
	return responses
}

// Restore implements raft.FSM.
func (f versionedFSM) Restore(r io.ReadCloser) error {
	defer f.signal()
	return f.fsm.Restore(r)
}

func (f versionedFSM) signal() {
	select {
	case f.changed <- struct{}{}:
	default:
	}
}

// GuardVersion keeps coordinators that are too old for the log from starting on this data directory, until ctx ends.
// Releases check the command version only in a snapshot, and Raft falls back to an older snapshot. So there must
// be one, and none of an earlier version.
func (n *Node) GuardVersion(ctx context.Context, dataDir string) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.versionChanged:
		}
		delays := retry.Backoff{First: guardRetry, Max: time.Minute}
		for failures := 1; ; failures++ {
			err := replaceOlderSnapshots(n, filepath.Join(dataDir, "snapshots"))
			if err == nil || !pause.For(ctx, delays.Delay(failures)) {
				break
			}
			n.logger.WarnContext(ctx, "snapshot for the new command version", "error", err)
		}
	}
}

func replaceOlderSnapshots(n *Node, dir string) error {
	active := n.state.Read().ActiveVersion()
	list, err := n.snapshots.List()
	if err != nil {
		return err
	}
	all := len(list)
	older := slices.DeleteFunc(list, func(s *raft.SnapshotMeta) bool { return commandVersion(n.snapshots, s.ID) >= active })
	if len(older) == all {
		if err := n.Raft.Snapshot().Error(); err != nil {
			return err
		}
	}
	if list, err = n.snapshots.List(); err != nil || len(list) == 0 {
		return err
	}
	for _, s := range older {
		if s.ID != list[0].ID { // a restore may have lowered the version meanwhile
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir, s.ID)))
		}
	}
	return err
}

// commandVersion returns 0 for a snapshot that cannot be read.
func commandVersion(store raft.SnapshotStore, id string) uint32 {
	_, content, err := store.Open(id)
	if err != nil {
		return 0
	}
	defer content.Close()
	var first raftlogv1.SnapshotRecord
	if protodelim.UnmarshalFrom(bufio.NewReader(content), &first) != nil {
		return 0
	}
	return max(1, first.GetHeader().GetCommandVersion())
}
