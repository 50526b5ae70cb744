package state

import (
	"encoding/binary"
	"fmt"

	"google.golang.org/protobuf/proto"

	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// MaxEntries is how many entries an inbox keeps; the oldest go first, counted.
const MaxEntries = 1000

// Kinds of entries.
const (
	EntryExecutionEnd   = "execution_end"
	EntryEnvironmentEnd = "environment_end"
	EntryTimer          = "timer"
	EntryTransferEnd    = "transfer_end"

	// EntryExecutionsLost is for queued commands whose ids are unknown.
	EntryExecutionsLost = "executions_lost"

	// EntryWorkspaceAway is for a visitor that its home has no room for.
	EntryWorkspaceAway = "workspace_away"

	EntryWorkspaceLost     = "workspace_lost"
	EntryWorkspaceRestored = "workspace_restored"
)

const indexAgent = "agent"

// entryIndex orders entries by agent and number.
type entryIndex struct{}

// FromObject implements memdb.SingleIndexer.
func (entryIndex) FromObject(raw any) (bool, []byte, error) {
	e, ok := raw.(*raftlogv1.InboxEntry)
	if !ok {
		return false, nil, fmt.Errorf("%T in a table of another type", raw)
	}
	return true, entryKey(e.GetAgent(), e.GetSeq()), nil
}

// FromArgs implements memdb.Indexer.
func (entryIndex) FromArgs(args ...any) ([]byte, error) {
	if len(args) != 2 {
		return nil, fmt.Errorf("%d arguments, want agent and number", len(args))
	}
	agent, ok := args[0].(string)
	seq, isNumber := args[1].(uint64)
	if !ok || !isNumber {
		return nil, fmt.Errorf("arguments are %T and %T", args[0], args[1])
	}
	return entryKey(agent, seq), nil
}

func (entryIndex) argsOf(raw any) []any {
	e := raw.(*raftlogv1.InboxEntry)
	return []any{e.GetAgent(), e.GetSeq()}
}

func entryKey(agent string, seq uint64) []byte {
	return binary.BigEndian.AppendUint64(append([]byte(agent), 0), seq)
}

// Inbox gives the counts of an agent's inbox; nil: it never had an entry.
func (r Reader) Inbox(agent string) *raftlogv1.Inbox {
	return first[raftlogv1.Inbox](r.txn, tableInboxes, indexID, agent)
}

// Entries lists an agent's entries after a number, oldest first, at most limit;
// a negative limit: all.
func (r Reader) Entries(agent string, after uint64, limit int) []*raftlogv1.InboxEntry {
	var out []*raftlogv1.InboxEntry
	for entry := range rows[*raftlogv1.InboxEntry](r.txn.LowerBound(tableEntries, indexID, agent, after)) {
		if len(out) == limit || entry.GetAgent() != agent {
			break
		}
		if entry.GetSeq() > after {
			out = append(out, entry)
		}
	}
	return out
}

// deliver puts an entry into an agent's inbox and gives it its number. Agents
// that do not exist or were archived get nothing.
func (p processor) deliver(agent string, entry *raftlogv1.InboxEntry) {
	owner := p.Agent(agent)
	if owner == nil || owner.GetArchived() != nil {
		return
	}
	box := proto.CloneOf(p.Inbox(agent))
	if box == nil {
		box = &raftlogv1.Inbox{Agent: agent}
	}
	box.Last++
	box.Entries++
	entry = proto.CloneOf(entry)
	entry.Agent, entry.Seq = agent, box.GetLast()
	p.put(tableEntries, entry)
	for _, old := range p.Entries(agent, 0, max(int(box.GetEntries())-MaxEntries, 0)) {
		p.remove(tableEntries, old)
		box.Entries--
		box.Dropped++
	}
	p.put(tableInboxes, box)
}

// ackInbox removes what an agent has read.
func (p processor) ackInbox(_ *raftlogv1.Command, op *raftlogv1.AckInbox) *raftlogv1.Answer {
	box := proto.CloneOf(p.Inbox(op.GetAgent()))
	if op.GetThrough() > box.GetLast() {
		return refuse(problem.InvalidArgument, "after", "the newest entry is %d", box.GetLast())
	}
	removed := 0
	for _, entry := range p.Entries(op.GetAgent(), 0, -1) {
		if entry.GetSeq() > op.GetThrough() {
			break
		}
		p.remove(tableEntries, entry)
		removed++
	}
	if op.GetThrough() > box.GetAcknowledged() {
		box.Acknowledged = op.GetThrough()
		box.Entries -= uint32(removed)
		p.put(tableInboxes, box)
	}
	return counted(removed)
}

func (p processor) emptyInbox(agent string) {
	box := proto.CloneOf(p.Inbox(agent))
	if box == nil {
		return
	}
	for _, entry := range p.Entries(agent, 0, -1) {
		p.remove(tableEntries, entry)
	}
	box.Entries = 0
	p.put(tableInboxes, box)
}

func (p processor) postNotice(cmd *raftlogv1.Command, e *raftlogv1.InboxEntry) *raftlogv1.Answer {
	p.deliver(e.GetAgent(), &raftlogv1.InboxEntry{Time: cmd.GetTime(), Kind: e.GetKind(), Text: e.GetText(), Id: e.GetId()})
	return counted(1)
}
