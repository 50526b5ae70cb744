package state

import (
	"io"
	"testing"

	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

func scheduleDeletion(id, kind, target string, agents ...string) *raftlogv1.Command {
	return &raftlogv1.Command{Op: &raftlogv1.Command_ScheduleDeletion{ScheduleDeletion: &raftlogv1.Deletion{Id: id, Kind: kind, Target: target, Agents: agents}}}
}

func executeDeletion(id string) *raftlogv1.Command {
	return &raftlogv1.Command{Op: &raftlogv1.Command_ExecuteDeletion{ExecuteDeletion: &raftlogv1.DeletionStep{Id: id}}}
}

func confirmErasure(id, runner string) *raftlogv1.Command {
	return &raftlogv1.Command{Op: &raftlogv1.Command_ConfirmErasure{ConfirmErasure: &raftlogv1.DeletionStep{Id: id, Runner: runner}}}
}

func deletionLog(t *testing.T, cluster string) *log {
	l := newLog(t)
	l.apply(&raftlogv1.Command{Op: &raftlogv1.Command_InitCluster{InitCluster: &raftlogv1.InitCluster{ClusterId: cluster}}})
	l.apply(&raftlogv1.Command{Op: &raftlogv1.Command_RaiseVersion{RaiseVersion: &raftlogv1.RaiseVersion{Version: reclaimVersion}}})
	for _, r := range []string{"r1", "r2", "r3", "r4"} {
		l.apply(register(r))
	}
	for _, agent := range []string{"ann", "bob", "eve"} {
		l.apply(create("tk_"+agent, "agent", agent, ""))
		l.apply(assign("ws_"+agent, agent, "r1"))
	}
	return l
}

func TestPurgeReachesAllHoldersAndLeavesNothing(t *testing.T) {
	l := deletionLog(t, "cl_1")
	for _, runner := range []string{"r2", "r3"} {
		l.apply(&raftlogv1.Command{Op: &raftlogv1.Command_SetReplica{SetReplica: &raftlogv1.SetReplica{Workspace: "ws_ann", Replica: &raftlogv1.Replica{Runner: runner, Epoch: 1}}}})
	}
	l.apply(reassign("ws_ann", "r4", "br_1"))
	l.apply(scheduleDeletion("del_1", "agent", "ann", "ann"))
	l.apply(executeDeletion("del_1"))
	for _, runner := range []string{"r1", "r2", "r3", "r4"} {
		if !l.s.Read().Erasing("ann", runner) || l.apply(create("tk_"+runner, "agent", "ann", "")).GetFailure() == nil {
			t.Errorf("the purge does not wait for %s", runner)
		}
		l.apply(confirmErasure("del_1", runner))
	}
	r := l.s.Read()
	if len(r.Deletions()) > 0 || r.Agent("ann") != nil || r.Token("tk_ann") != nil || r.Workspace("ws_ann") != nil || r.Branch("br_1") != nil || r.Inbox("ann") != nil {
		t.Error("records of the purged agent remain")
	}
}

func TestNoWorkspaceWhereAnErasureIsOutstanding(t *testing.T) {
	l := deletionLog(t, "cl_1")
	l.apply(scheduleDeletion("del_1", "workspace", "ws_ann"))
	l.apply(executeDeletion("del_1"))
	if got := l.apply(assign("ws_new", "ann", "r1")).GetFailure().GetReason(); got != problem.DeletionPending {
		t.Errorf("before the erasure: %q", got)
	}
	l.apply(confirmErasure("del_1", "r1"))
	if failure := l.apply(assign("ws_new", "ann", "r1")).GetFailure(); failure != nil {
		t.Errorf("after the erasure: %v", failure)
	}
}

func TestRestoreTakesNoDeletionFromTheSnapshot(t *testing.T) {
	l := deletionLog(t, "cl_1")
	l.apply(scheduleDeletion("del_undone", "agent", "ann", "ann"))
	same, foreign := snapshotOf(t, l.s), snapshotOf(t, l.s)
	l.apply(&raftlogv1.Command{Op: &raftlogv1.Command_UndoDeletion{UndoDeletion: &raftlogv1.DeletionStep{Id: "del_undone"}}})
	l.apply(scheduleDeletion("del_pending", "workspace", "ws_bob"))
	l.apply(scheduleDeletion("del_done", "workspace", "ws_eve"))
	l.apply(executeDeletion("del_done"))
	l.apply(confirmErasure("del_done", "r1"))

	restore := func(snapshot io.Reader, into *log) Reader {
		s := New()
		if err := s.Restore(snapshot); err != nil || s.Read().Deletion("del_undone") == nil {
			t.Fatalf("the snapshot lacks its deletion: %v", err)
		}
		if err := s.KeepCluster(into.s.Read(), "second"); err != nil {
			t.Fatal(err)
		}
		return s.Read()
	}
	r := restore(same, l)
	if all := r.Deletions(); len(all) != 1 || r.Workspace("ws_bob").GetDeletion() != "del_pending" || r.Agent("ann").GetDeletion() != "" || r.Workspace("ws_eve") != nil {
		t.Errorf("same cluster: %v, %v, %v", all, r.Agent("ann"), r.Workspace("ws_eve"))
	}
	if r = restore(foreign, deletionLog(t, "cl_2")); len(r.Deletions()) > 0 || r.Agent("ann").GetDeletion() != "" {
		t.Errorf("new cluster: %v, %v", r.Deletions(), r.Agent("ann"))
	}
}
