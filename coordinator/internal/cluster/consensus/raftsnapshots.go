package consensus

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/hashicorp/raft"
)

// ErrDamagedSnapshot is documented in package coordinator.
var ErrDamagedSnapshot = errors.New("the newest raft snapshot is damaged")

// checkSnapshots reads the newest snapshot, which has a checksum. The library
// would take the one before it without a word, and stop with a panic when the log
// does not go back to that.
func checkSnapshots(dir string, store raft.SnapshotStore, log raft.LogStore) error {
	list, err := store.List()
	if err != nil {
		return fmt.Errorf("list raft snapshots: %w", err)
	}
	name, cause := unreadable(dir, list)
	if cause == nil && len(list) > 0 {
		name, list = list[0].ID, list[1:]
		_, content, err := store.Open(name) // compares the checksum
		if err == nil {
			return content.Close()
		}
		cause = err
	}
	if cause == nil {
		return nil
	}
	first, err := log.FirstIndex()
	if err != nil {
		return err
	}
	at := filepath.Join(dir, name)
	if len(list) > 0 && first > 0 && first <= list[0].Index+1 {
		return fmt.Errorf("%s: %w (%w); the previous snapshot and the log contain all its data: move that directory away and start again", at, ErrDamagedSnapshot, cause)
	}
	return fmt.Errorf("%s: %w (%w), and the log cannot replace it; in a cluster, move data_dir away, run skerry cluster remove for this name, and join again with a new token; for a single coordinator, restore the last backup",
		at, ErrDamagedSnapshot, cause)
}

// unreadable finds a snapshot newer than those listed, whose description the
// library could not read and left out.
func unreadable(dir string, list []*raft.SnapshotMeta) (name string, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return "", fmt.Errorf("list raft snapshots: %w", err)
	}
	newest := uint64(0)
	for _, s := range list {
		newest = max(newest, s.Index)
	}
	for _, e := range entries {
		var term, index, ms uint64
		if !e.IsDir() || strings.HasSuffix(e.Name(), ".tmp") {
			continue
		}
		if n, _ := fmt.Sscanf(e.Name(), "%d-%d-%d", &term, &index, &ms); n == 3 && index > newest {
			return e.Name(), errors.New("its meta.json can't be read")
		}
	}
	return "", nil
}
