package state

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"pgregory.net/rapid"

	"skerry.internal/internal/testkit/suitetest"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

func drawn(t *rapid.T) generator {
	return func(n int) int { return rapid.IntRange(0, n-1).Draw(t, "choice") }
}

// contents returns the rows of every index in the schema, by "table TABLE" for the primary
// one and "index TABLE.INDEX" for others. It does not depend on the snapshot code.
func contents(t rapid.TB, s *State) map[string][]proto.Message {
	rows, r := map[string][]proto.Message{}, s.Read()
	for _, table := range s.db.Load().DBSchema().Tables {
		for index := range table.Indexes {
			name := "index " + table.Name + "." + index
			if index == indexID {
				name = "table " + table.Name
			}
			it, err := r.txn.Get(table.Name, index)
			if err != nil {
				t.Fatal(err)
			}
			rows[name] = nil
			for row := it.Next(); row != nil; row = it.Next() {
				if meta, ok := row.(*metaRow); ok {
					row = meta.Header
				}
				rows[name] = append(rows[name], row.(proto.Message))
			}
		}
	}
	if len(rows["table "+tableMeta]) == 0 { // a snapshot always has a header
		rows["table "+tableMeta] = []proto.Message{processor{Reader: r}.cluster()}
	}
	return rows
}

// difference describes an index in which two states differ, or returns "".
func difference(a, b map[string][]proto.Message) string {
	for name := range a {
		if !slices.EqualFunc(a[name], b[name], proto.Equal) {
			return fmt.Sprintf("%s has %v and %v", name, a[name], b[name])
		}
	}
	return ""
}

// coverage has each command that changed a table, and each table and index that
// was restored with rows.
type coverage map[string]bool

// apply applies one entry, and records whether its command had an effect.
func (c coverage) apply(t rapid.TB, s *State, entry Entry) *raftlogv1.Answer {
	m := entry.Command.ProtoReflect()
	name := "command " + string(m.WhichOneof(operations.Get(0).ContainingOneof()).Name())
	if c[name] || entry.Command.GetTime().GetSeconds() == 0 { // the prelude does not count
		return s.Apply([]Entry{entry})[0]
	}
	before := contents(t, s)
	answer := s.Apply([]Entry{entry})[0]
	c[name] = difference(before, contents(t, s)) != ""
	return answer
}

// restore returns a new state from the snapshot of s, which must equal want.
func (c coverage) restore(t rapid.TB, s, want *State) *State {
	fresh, saved := New(), bytesOf(t, s)
	if err := fresh.Restore(bytes.NewReader(saved)); err != nil {
		t.Fatal(err)
	}
	rows := contents(t, want)
	if d := difference(rows, contents(t, fresh)); d != "" {
		t.Fatalf("a restore changed the state: %s", d)
	}
	if !bytes.Equal(bytesOf(t, want), saved) || !bytes.Equal(saved, bytesOf(t, fresh)) {
		t.Fatal("snapshots differ")
	}
	for name := range rows {
		c[name] = c[name] || len(rows[name]) > 0
	}
	return fresh
}

// check applies commands one by one on one node. Another applies them in batches, and is
// restored from its own snapshot at arbitrary points. States and answers must be equal.
func (c coverage) check(t rapid.TB, g generator, commands []*raftlogv1.Command) {
	straight, restored := New(), New()
	var index uint64
	for len(commands) > 0 {
		var batch []Entry
		for range min(1+g(4), len(commands)) {
			index += uint64(1 + g(2)) // gaps are entries that are no commands
			batch, commands = append(batch, Entry{Index: index, Command: commands[0]}), commands[1:]
		}
		got := restored.Apply(batch)
		for i, entry := range batch {
			if want := c.apply(t, straight, entry); !proto.Equal(want, got[i]) {
				t.Fatalf("%v has the answers %v and %v", entry.Command, want, got[i])
			}
		}
		checkInvariants(t, straight)
		if g.oneIn(12) || len(commands) == 0 {
			restored = c.restore(t, restored, straight)
		}
	}
}

// missing returns the commands and the indexes that are not covered.
func (c coverage) missing(t rapid.TB) (ops []protoreflect.FieldDescriptor, indexes []string) {
	for i := range operations.Len() {
		if op := operations.Get(i); !c["command "+string(op.Name())] {
			ops = append(ops, op)
		}
	}
	for name := range contents(t, New()) {
		if !c[name] {
			indexes = append(indexes, name)
		}
	}
	return ops, indexes
}

// The seeds are fixed, so that the coverage is the same in each run. Further ones are
// tried while something is missing.
//
//skerry:test norace
func TestPropertyCoversEveryCommandAndTable(t *testing.T) {
	covered := coverage{}
	ops, indexes := covered.missing(t)
	for seed := uint64(0); !t.Failed() && (seed < suitetest.Size[uint64](40, 2000) || seed < 500 && len(ops)+len(indexes) > 0); seed++ {
		g := generator(rand.New(rand.NewPCG(seed, 0)).IntN)
		t.Run(fmt.Sprint(seed), func(t *testing.T) { covered.check(t, g, g.sequence(200, ops...)) })
		ops, indexes = covered.missing(t)
	}
	if t.Failed() {
		return
	}
	for _, op := range ops {
		t.Errorf("command %s never changed the state; add the values that it needs to vocabulary or asLeader", op.Name())
	}
	for _, name := range indexes {
		t.Errorf("%s was empty in every snapshot; add the values that fill it to vocabulary or asLeader", name)
	}
}

// The same property with new seeds, and failures that rapid shrinks.
func TestPropertySnapshotsAndBatchesDoNotMatter(t *testing.T) {
	covered := coverage{}
	rapid.Check(t, func(t *rapid.T) {
		g := drawn(t)
		covered.check(t, g, g.sequence(1+g(120)))
	})
}

// A repeat of any remembered command changes nothing and answers the same.
func TestPropertyRepeatsAreIdempotent(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := New()
		var done []*raftlogv1.Command
		answers := map[string]*raftlogv1.Answer{}
		g := drawn(t)
		for n, cmd := range g.sequence(1 + g(30)) {
			answer := s.Apply([]Entry{{Index: uint64(n + 1), Command: cmd}})[0]
			if first, repeated := answers[cmd.GetId()]; repeated && !proto.Equal(first, answer) {
				t.Fatalf("%s answered %v, then %v", cmd.GetId(), first, answer)
			}
			answers[cmd.GetId()] = answer
			done = append(done, cmd)
		}
		before := bytesOf(t, s)
		for i, cmd := range done {
			answer := s.Apply([]Entry{{Index: uint64(1000 + i), Command: cmd}})[0]
			if !proto.Equal(answers[cmd.GetId()], answer) {
				t.Fatalf("repeat of %s answered %v", cmd.GetId(), answer)
			}
		}
		if !bytes.Equal(before, bytesOf(t, s)) {
			t.Fatal("repeats changed the state")
		}
	})
}

func checkInvariants(t rapid.TB, s *State) {
	r := s.Read()
	checkServices(t, r)
	checkMoves(t, r)
	checkVisits(t, r)
	checkArtifacts(t, r)
	numbers := map[uint32]string{}
	for _, runner := range r.Runners() {
		if other, used := numbers[runner.GetNumber()]; used || runner.GetNumber() == 0 {
			t.Fatalf("runners %s and %s share number %d", other, runner.GetName(), runner.GetNumber())
		}
		numbers[runner.GetNumber()] = runner.GetName()
		for _, ws := range r.WorkspacesOfRunner(runner.GetName()) {
			if r.WorkspaceOf(ws.GetAgent(), ws.GetRunner()) != ws || r.Agent(ws.GetAgent()) == nil {
				t.Fatalf("workspace %v is not its pair's, or has no agent", ws)
			}
		}
	}
}
