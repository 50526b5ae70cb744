package state

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// Entry is a committed command and its place in the log.
type Entry struct {
	Index   uint64
	Command *raftlogv1.Command
}

// Apply carries out committed commands in order and gives an answer for each.
// A refusal that every node decides alike is an answer. Anything else, such as
// an operation that this version does not know, panics: a node that went on
// would diverge from the others.
func (s *State) Apply(entries []Entry) []*raftlogv1.Answer {
	txn := s.db.Load().Txn(true)
	defer txn.Abort()
	var changes touched
	p := processor{Reader: Reader{txn: txn}, memory: s.memory, changes: &changes, watchRunners: s.watchRunners}
	answers := make([]*raftlogv1.Answer, len(entries))
	for i, entry := range entries {
		p.time = entry.Command.GetTime()
		answers[i] = p.apply(entry)
	}
	txn.Commit()
	s.notify(changes)
	return answers
}

// Foreign tells whether one of the commands is of a leader whose state is of
// another lineage: then what this state was restored from, which the library
// hands on before it is committed, never was the cluster's.
func (s *State) Foreign(entries []Entry) bool {
	own := s.Read().Cluster().GetLineage()
	return slices.ContainsFunc(entries, func(e Entry) bool { return e.Command.Lineage != nil && e.Command.GetLineage() != own })
}

// processor applies commands within one write transaction.
type processor struct {
	Reader
	memory *memory
	// nil: nobody is told.
	changes *touched

	watchRunners *RunnerWatcher
	time         *timestamppb.Timestamp // of the current command
}

func (p processor) apply(entry Entry) *raftlogv1.Answer {
	cmd := entry.Command
	if cmd.GetId() == "" {
		return refuse(problem.InvalidArgument, "id", "command has no id")
	}
	if answer := p.memory.answer(cmd.GetId()); answer != nil {
		return answer
	}
	c, op := commandOf(cmd)
	if op == nil {
		panic(fmt.Sprintf("state: command %s has an operation that this version does not know; install a newer one", cmd.GetId()))
	}
	answer := c.apply(p, cmd, op)
	p.memory.remember(entry, answer)
	return answer
}

func (p processor) put(table string, record any) {
	p.changes.mark(table)
	p.reportRunner(record, false)
	if err := p.txn.Insert(table, record); err != nil {
		panic(fmt.Sprintf("state: insert into %s: %v", table, err))
	}
}

func (p processor) remove(table string, record any) {
	p.changes.mark(table)
	p.reportRunner(record, true)
	if err := p.txn.Delete(table, record); err != nil {
		panic(fmt.Sprintf("state: delete from %s: %v", table, err))
	}
}

func counted(n int) *raftlogv1.Answer {
	return &raftlogv1.Answer{Result: &raftlogv1.Answer_Counted{Counted: &raftlogv1.Counted{Changed: uint32(n)}}}
}

// cluster is a private copy of the header; it is never nil.
func (p processor) cluster() *raftlogv1.SnapshotHeader {
	if h := p.Cluster(); h != nil {
		return proto.CloneOf(h)
	}
	return &raftlogv1.SnapshotHeader{Version: Version, NextRunnerNumber: 1}
}

func (p processor) putCluster(h *raftlogv1.SnapshotHeader) {
	p.put(tableMeta, &metaRow{Key: metaKey, Header: h})
}

func refuse(reason, field, format string, args ...any) *raftlogv1.Answer {
	return &raftlogv1.Answer{Result: &raftlogv1.Answer_Failure{Failure: &raftlogv1.Failure{
		Reason: reason, Field: field, Message: fmt.Sprintf(format, args...)}}}
}
