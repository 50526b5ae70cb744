package state

import (
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// checkVisits: a visitor has a home elsewhere, and a runner's name selects exactly the workspace whose home that is.
func checkVisits(t rapid.TB, r Reader) {
	visitors := 0
	for _, w := range all[raftlogv1.Workspace](r.txn, tableWorkspaces, indexID) {
		if named := r.WorkspaceNamed(w.GetAgent(), HomeOf(w)); named != w {
			t.Fatalf("the home of %v selects %v", w, named)
		}
		if home := w.GetVisitHome(); home != "" {
			visitors++
			if home == w.GetRunner() || r.Runner(home) == nil || r.WorkspaceOf(w.GetAgent(), home) != nil {
				t.Fatalf("visitor %v cannot return", w)
			}
		}
	}
	if len(r.Visitors()) != visitors {
		t.Fatalf("%d workspaces visit, and the index has %v", visitors, r.Visitors())
	}
}

// visitLog has the runners a, b and c, and ann's workspace "ws" on a, with one commit.
func visitLog(t *testing.T) *log {
	l := newLog(t)
	for _, cmd := range []*raftlogv1.Command{
		{Op: &raftlogv1.Command_RaiseVersion{RaiseVersion: &raftlogv1.RaiseVersion{Version: settleVersion}}},
		register("a"), register("b"), register("c"), create("tk", "agent", "ann", ""), assign("ws", "ann", "a"),
		heads("a", &raftlogv1.Head{WorkspaceId: "ws", Epoch: 1, Seq: 1, Digest: "d", Commit: "c", State: skerryv1.WorkspaceReady}),
	} {
		if failure := l.apply(cmd).GetFailure(); failure != nil {
			t.Fatal(failure)
		}
	}
	return l
}

// visitStep makes a command from "VERB [RUNNER]". "other" means ann's second workspace.
func visitStep(r Reader, step string) *raftlogv1.Command {
	verb, runner, _ := strings.Cut(step, " ")
	w := r.Workspace("ws")
	if strings.HasSuffix(verb, "-other") {
		w = r.Workspace("other")
	}
	switch strings.TrimSuffix(verb, "-other") {
	case "visit", "move":
		return &raftlogv1.Command{Op: &raftlogv1.Command_ReassignWorkspace{ReassignWorkspace: &raftlogv1.ReassignWorkspace{Workspace: w.GetId(), Epoch: w.GetEpoch(),
			To: runner, BranchId: fmt.Sprint(w.GetId(), w.GetEpoch()), Visit: strings.HasPrefix(verb, "visit"), Handover: w.GetRestore() == nil}}}
	case "settle":
		return &raftlogv1.Command{Op: &raftlogv1.Command_ReassignWorkspace{ReassignWorkspace: &raftlogv1.ReassignWorkspace{Workspace: w.GetId(), Epoch: w.GetEpoch(), To: runner, Settle: true}}}
	case "arrive", "arrive-from-replica":
		head := &raftlogv1.Head{WorkspaceId: w.GetId(), Epoch: w.GetEpoch(), Seq: w.GetEpoch(), Digest: "d", Commit: fmt.Sprint("c", w.GetEpoch()), State: skerryv1.WorkspaceReady}
		return &raftlogv1.Command{Op: &raftlogv1.Command_EndRestore{EndRestore: &raftlogv1.EndRestore{Workspace: w.GetId(), Epoch: w.GetEpoch(), Head: head, HandedOver: verb != "arrive-from-replica"}}}
	case "wipe", "find":
		return storeCheck(r, runner, verb == "find")
	case "remove", "force-remove":
		return &raftlogv1.Command{Op: &raftlogv1.Command_RemoveRunner{RemoveRunner: &raftlogv1.RemoveRunner{Name: runner, Force: verb != "remove"}}}
	}
	return assign("other", "ann", runner)
}

// storeCheck reports that a runner has all of its copies of "ws", or none.
func storeCheck(r Reader, runner string, intact bool) *raftlogv1.Command {
	w, op := r.Workspace("ws"), &raftlogv1.RecordStore{Runner: runner}
	add := func(kind string, epoch uint64) {
		op.Findings = append(op.Findings, &raftlogv1.Finding{Kind: kind, Workspace: "ws", Epoch: epoch, Intact: intact, BranchId: fmt.Sprint("ws", epoch)})
	}
	add(skerryv1.CopyReplica, w.GetEpoch())
	for _, b := range r.BranchesOfRunner(runner) {
		add(skerryv1.CopyBranch, b.GetEpoch())
	}
	add(skerryv1.CopyWorkspace, w.GetEpoch())
	return &raftlogv1.Command{Op: &raftlogv1.Command_RecordStore{RecordStore: op}}
}

// visitSummary has the workspace's runner and home, its agent's default runner, and its branches. A star marks a copy.
func visitSummary(r Reader) string {
	w := r.Workspace("ws")
	text := fmt.Sprintf("on %s, home %s, default %s;", w.GetRunner(), HomeOf(w), r.Agent("ann").GetDefaultRunner())
	for _, b := range r.BranchesOfWorkspace("ws") {
		text += fmt.Sprint(" ", b.GetRunner(), b.GetEpoch())
		if b.GetCopy() {
			text += "*"
		}
	}
	return text
}

func TestVisits(t *testing.T) {
	const onB = "visit b, arrive, "
	for name, c := range map[string]struct{ steps, refusal, want string }{
		"leaves":                          {"visit b", "", "on b, home a, default a; a1"},
		"arrives":                         {"visit b, arrive", "", "on b, home a, default a; a1*"},
		"moves on":                        {onB + "visit c, arrive", "", "on c, home a, default a; a1* b2*"},
		"returns":                         {onB + "visit a, arrive", "", "on a, home a, default a; a1* b2*"},
		"returns without its last state":  {onB + "visit a, arrive-from-replica", "", "on a, home a, default a; a1* b2"},
		"gives up a restore":              {"visit b, visit a, arrive", "", "on a, home a, default a; a1* b2*"},
		"gives up its second restore":     {onB + "visit c, visit a, arrive", "", "on a, home a, default a; a1* b2* c3*"},
		"an admin moves it":               {onB + "move c, arrive", "", "on c, home c, default c; a1 b2"},
		"an admin moves it home":          {onB + "move a, arrive", "", "on a, home a, default a; a1* b2"},
		"an admin moves it after a visit": {onB + "visit a, arrive, move c, arrive", "", "on c, home c, default c; a1* b2* a3"},
		"settles":                         {onB + "settle b", "", "on b, home b, default b; a1"},
		"settles before it has arrived":   {"visit b, settle b", problem.Fenced, "on b, home a, default a; a1"},
		"settles where it was before":     {onB + "visit c, arrive, settle b", problem.Fenced, "on c, home a, default a; a1* b2*"},
		"its home is in use":              {onB + "remove a", problem.RunnerInUse, "on b, home a, default a; a1*"},
		"its home is removed":             {onB + "force-remove a", "", "on b, home b, default b; a1"},
		"its host is removed":             {onB + "force-remove b, visit c", problem.InvalidArgument, "on b, home a, default a; a1*"},
		"it is recovered at home":         {onB + "force-remove b, move a, arrive-from-replica", "", "on a, home a, default a; a1* b2"},
		"its host is wiped":               {onB + "wipe b", "", "on a, home a, default a; a1* b2"},
		"both runners are wiped":          {onB + "wipe a, wipe b", "", "on b, home a, default a; a1*"},
		"its home's disk returns first":   {onB + "wipe a, wipe b, find a", "", "on a, home a, default a; a1* b2"},
		"its host's disk returns first":   {onB + "wipe a, wipe b, find b", "", "on b, home a, default a; a1*"},
		"its home's name selects it":      {onB + "assign a", "", "on b, home a, default a; a1*"},
		"its host's name does not":        {onB + "assign b", problem.WorkspaceBusy, "on b, home a, default a; a1*"},
		"its host has another workspace":  {"assign b, visit b", problem.AlreadyExists, "on a, home a, default a;"},
		"another moves to its home":       {onB + "assign c, move-other a", problem.AlreadyExists, "on b, home a, default a; a1*"},
		"another visits its home":         {onB + "assign c, visit-other a", problem.AlreadyExists, "on b, home a, default a; a1*"},
		"it visits another's home":        {"assign b, visit-other c, visit b", problem.AlreadyExists, "on a, home a, default a;"},
	} {
		t.Run(name, func(t *testing.T) {
			l, refusal := visitLog(t), ""
			for step := range strings.SplitSeq(c.steps, ", ") {
				if refusal != "" {
					t.Fatalf("%s before %q", refusal, step)
				}
				refusal = l.apply(visitStep(l.s.Read(), step)).GetFailure().GetReason()
				checkVisits(t, l.s.Read())
			}
			if got := visitSummary(l.s.Read()); got != c.want || refusal != c.refusal {
				t.Errorf("got %q and %q, want %q and %q", got, refusal, c.want, c.refusal)
			}
		})
	}
}

func TestAVisitorsHomeIsItsReplica(t *testing.T) {
	l := visitLog(t)
	visit := visitStep(l.s.Read(), "visit b")
	if got := CommandVersion(visit); got != visitVersion {
		t.Errorf("a visit needs version %d", got)
	}
	w := l.apply(visit).GetWorkspace()
	if w.GetReplica().GetRunner() != "a" || w.GetReplica().GetSeq() != 1 || ReplicationPolicy(w) != skerryv1.ReplicateOnCommit {
		t.Errorf("got %v", w)
	}
}

func TestAnOlderLogRestoresAVisitorWhereItWasLost(t *testing.T) {
	l := newLog(t)
	l.apply(&raftlogv1.Command{Op: &raftlogv1.Command_RaiseVersion{RaiseVersion: &raftlogv1.RaiseVersion{Version: visitLossVersion - 1}}})
	for _, cmd := range []*raftlogv1.Command{register("a"), register("b"), create("tk", "agent", "ann", ""), assign("ws", "ann", "a")} {
		l.apply(cmd)
	}
	l.apply(visitStep(l.s.Read(), "visit b"))
	l.apply(&raftlogv1.Command{Op: &raftlogv1.Command_EndRestore{EndRestore: &raftlogv1.EndRestore{Workspace: "ws", Epoch: 2, HandedOver: true}}})
	l.apply(visitStep(l.s.Read(), "wipe b"))
	if got, want := visitSummary(l.s.Read()), "on b, home b, default b; a1"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
