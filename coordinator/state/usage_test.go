package state

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

type usageLog struct {
	*State
	now time.Time
	n   uint64
}

func newUsageLog(agents ...*raftlogv1.Agent) *usageLog {
	l := &usageLog{State: New(), now: time.Date(2026, 3, 10, 12, 0, 0, 0, time.UTC)}
	txn := l.db.Load().Txn(true)
	for _, a := range agents {
		processor{Reader: Reader{txn: txn}}.put(tableAgents, a)
	}
	txn.Commit()
	l.do(&raftlogv1.Command{Op: &raftlogv1.Command_RegisterRunner{RegisterRunner: &raftlogv1.RegisterRunner{Name: "r"}}})
	return l
}

func (l *usageLog) do(cmd *raftlogv1.Command) string {
	l.n++
	cmd.Id, cmd.Time = fmt.Sprint(l.n), timestamppb.New(l.now)
	return l.Apply([]Entry{{Index: l.n, Command: cmd}})[0].GetFailure().GetReason()
}

// report adds one CPU hour for each agent.
func (l *usageLog) report(from, to string, agents ...string) string {
	op := &raftlogv1.RecordUsage{Runner: "r", FromCursor: []byte(from), Cursor: []byte(to)}
	for _, agent := range agents {
		op.Rows = append(op.Rows, &raftlogv1.DailyUsage{Day: l.now.Format(time.DateOnly), Agent: agent, CpuHours: 1})
	}
	return l.do(&raftlogv1.Command{Op: &raftlogv1.Command_RecordUsage{RecordUsage: op}})
}

func hoursOf(s *State, agent string) (hours float64) {
	for _, row := range s.Read().Usage("", "9999") {
		if UsageCountsFor(row, agent) {
			hours += row.GetCpuHours()
		}
	}
	return hours
}

func TestUsageCountsOnce(t *testing.T) {
	l := newUsageLog(&raftlogv1.Agent{Name: "ann", Project: "p"})
	l.report("", "1", "ann")
	var saved bytes.Buffer
	restored := New()
	if _, err := l.Snapshot().WriteTo(&saved); err != nil || restored.Restore(&saved) != nil || hoursOf(restored, "ann") != 1 {
		t.Fatal("usage is not in the snapshot", err)
	}
	if reason := l.report("", "1", "ann"); reason != problem.VersionConflict {
		t.Errorf("a second leader's copy of the report got %q", reason)
	}
	l.report("1", "2", "ann")
	if err := restored.KeepCluster(l.Read(), "new"); err != nil || hoursOf(restored, "ann") != 2 {
		t.Error("a restore lost usage that the runner will not report again", err)
	}
	l.do(&raftlogv1.Command{Op: &raftlogv1.Command_RemoveRunner{RemoveRunner: &raftlogv1.RemoveRunner{Name: "r"}}})
	if reason := l.report("2", "3", "ann"); reason != problem.NotFound || hoursOf(l.State, "ann") != 2 {
		t.Errorf("after the runner's removal: %q, %v hours", reason, hoursOf(l.State, "ann"))
	}
}

func TestUsageRowsAreLimitedAndStillCountForQuotas(t *testing.T) {
	agents, names := []*raftlogv1.Agent{{Name: "ann", Project: "p"}, {Name: "bob", Project: "p"}}, []string{}
	for i := range MaxUsageRows + 50 {
		agents, names = append(agents, &raftlogv1.Agent{Name: fmt.Sprint("c", i), Project: "p", Parent: "ann"}), append(names, fmt.Sprint("c", i))
	}
	l := newUsageLog(agents...)
	l.do(&raftlogv1.Command{Op: &raftlogv1.Command_PutRecord{PutRecord: &raftlogv1.PutRecord{
		Record: &raftlogv1.Record{Scope: QuotaScope, Kind: QuotaKind, Name: AgentQuota("ann"), Value: []byte{1}}}}})
	l.report("", "1", append(names, "bob")...)
	if rows := l.Read().Usage("", "9999"); len(rows) != MaxUsageRows+2 || hoursOf(l.State, "ann") != float64(len(names)) || hoursOf(l.State, OtherAgents) != 1 {
		t.Errorf("%d rows, %v hours of the family", len(rows), hoursOf(l.State, "ann"))
	}
	l.now = l.now.AddDate(0, 0, UsageDays)
	l.report("1", "2", "bob")
	if rows := l.Read().Usage("", "9999"); len(rows) != 1 {
		t.Errorf("%d rows after the retention", len(rows))
	}
}
