package compat

import (
	"bufio"
	"errors"
	"io"
	"maps"
	"slices"
	"testing"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"

	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// replicated writes the state of Raft command versions 10 to 12 twice. The upgraded coordinator reads
// the first round from a snapshot, and the second from the log.
type replicated []scenario

func populateReplicated(c *cluster) scenario {
	round := func(name string) replicated {
		return replicated{populateImageNames(c, name), populateChains(c, name), populateVisits(c, name)}
	}
	early := round("early")
	c.skerry(c.admin, "cluster", "snapshot", c.dir+"/early-backup")
	return append(early, round("late")...)
}

func (all replicated) records() map[string]any {
	values := map[string]any{}
	for _, s := range all {
		maps.Copy(values, s.records())
	}
	return values
}

func (all replicated) use() {
	for _, s := range all {
		s.use()
	}
}

func (all replicated) restore() {
	for _, s := range slices.Backward(all) {
		s.restore()
	}
}

// wantReplicated checks that populateReplicated has made the stopped coordinator store what it is meant to.
func (c *cluster) wantReplicated() {
	c.wantInRaftSnapshot("SnapshotHeader.visits", "Workspace.visit_home", "Workspace.stays", "Branch.copy",
		"SnapshotRecord.image_name", "RecipeRecord.chain_shared", "Rerun.progress")
	c.wantInRaftLog("ReassignWorkspace.visit", "Workspace.stays", "ChangeImageNames.given", "ChangeImageNames.deleted",
		"ChangeRecipe.with_chain", "Command.advance_rerun", "Rerun.progress")
}

// fieldSet has the fields that some messages have set, each as MESSAGE.FIELD.
type fieldSet map[string]bool

func (f fieldSet) add(t *testing.T, m proto.Message) {
	check(t, protorange.Range(m.ProtoReflect(), func(path protopath.Values) error {
		if field := path.Index(-1).Step.FieldDescriptor(); field != nil {
			f[string(field.Parent().Name())+"."+string(field.Name())] = true
		}
		return nil
	}))
}

func (f fieldSet) want(t *testing.T, place string, fields []string) {
	t.Helper()
	for _, field := range fields {
		if !f[field] {
			t.Errorf("the release has not stored %s in %s", field, place)
		}
	}
}

// raftSnapshots lists the stopped coordinator's snapshots, the newest first.
func (c *cluster) raftSnapshots() (raft.SnapshotStore, []*raft.SnapshotMeta) {
	store, err := raft.NewFileSnapshotStore(c.dir+"/c1", 1, io.Discard)
	check(c.t, err)
	list, err := store.List()
	check(c.t, err)
	return store, list
}

func (c *cluster) wantInRaftSnapshot(fields ...string) {
	c.t.Helper()
	store, list := c.raftSnapshots()
	if len(list) == 0 {
		c.t.Fatal("the release has stored no snapshot")
	}
	_, content, err := store.Open(list[0].ID)
	check(c.t, err)
	defer content.Close()
	found, records := fieldSet{}, bufio.NewReader(content)
	for {
		var record raftlogv1.SnapshotRecord
		err := protodelim.UnmarshalFrom(records, &record)
		if errors.Is(err, io.EOF) {
			break
		}
		check(c.t, err)
		found.add(c.t, &record)
	}
	found.want(c.t, "its newest snapshot", fields)
}

// wantInRaftLog reads the entries that the next start applies, which are those after the newest snapshot.
func (c *cluster) wantInRaftLog(fields ...string) {
	c.t.Helper()
	log, err := raftboltdb.NewBoltStore(c.dir + "/c1/raft.db")
	check(c.t, err)
	defer log.Close()
	last, err := log.LastIndex()
	check(c.t, err)
	first := uint64(1)
	if _, list := c.raftSnapshots(); len(list) > 0 {
		first = list[0].Index + 1
	}
	found := fieldSet{}
	for index := first; index <= last; index++ {
		var entry raft.Log
		check(c.t, log.GetLog(index, &entry))
		if entry.Type == raft.LogCommand {
			var command raftlogv1.Command
			check(c.t, proto.Unmarshal(entry.Data, &command))
			found.add(c.t, &command)
		}
	}
	found.want(c.t, "its log", fields)
}
