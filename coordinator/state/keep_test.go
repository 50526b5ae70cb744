package state

import (
	"cmp"
	"maps"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"skerry.internal/proto/ids"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func reassign(workspace, to, branch string) *raftlogv1.Command {
	return &raftlogv1.Command{Op: &raftlogv1.Command_ReassignWorkspace{ReassignWorkspace: &raftlogv1.ReassignWorkspace{
		Workspace: workspace, Epoch: 1, To: to, BranchId: branch, AcceptLoss: true}}}
}

// After a restore, workspaces that had moved since the snapshot were looked for
// where they are fenced, and those that had come since were not known, though the
// runners had all their files.
func TestRestoredStateKnowsWhereWorkspacesLie(t *testing.T) {
	l := newLog(t)
	l.apply(&raftlogv1.Command{Op: &raftlogv1.Command_InitCluster{InitCluster: &raftlogv1.InitCluster{ClusterId: "cl_1"}}})
	for _, r := range []string{"r1", "r2", "r3"} {
		l.apply(register(r))
	}
	l.apply(create("tk_1", "agent", "ann", ""))
	l.apply(create("tk_2", "agent", "bob", ""))
	l.apply(assign("ws_ann", "ann", "r1"))
	l.apply(assign("ws_bob", "bob", "r3"))
	before := snapshotOf(t, l.s)

	l.apply(reassign("ws_ann", "r2", "br_1"))
	late := ids.New(ids.Workspace, 3, time.Unix(1, 0)).String()
	l.apply(assign(late, "ann", "r3"))
	l.apply(&raftlogv1.Command{Op: &raftlogv1.Command_RemoveRunner{RemoveRunner: &raftlogv1.RemoveRunner{Name: "r3", Force: true}}})
	l.apply(register("r4"))
	l.apply(create("tk_3", "agent", "new", ""))
	l.apply(&raftlogv1.Command{Op: &raftlogv1.Command_MintToken{MintToken: &raftlogv1.MintToken{Token: &raftlogv1.Token{Id: "tk_4", Hash: []byte{1}, Role: "agent", Subject: "kid"}, AgentParent: "new"}}})
	l.apply(create("tk_5", "agent", "idle", ""))
	l.apply(assign("ws_kid", "kid", "r4"))

	restored := New()
	if err := restored.Restore(before); err != nil {
		t.Fatal(err)
	}
	if err := restored.KeepCluster(l.s.Read(), "second"); err != nil {
		t.Fatal(err)
	}
	again := New()
	if err := again.Restore(snapshotOf(t, restored)); err != nil {
		t.Fatalf("what was kept does not load: %v", err)
	}
	r := again.Read()
	if w := r.Workspace("ws_ann"); w.GetRunner() != "r2" || w.GetEpoch() != 2 || r.Branch("br_1") == nil || r.Agent("ann").GetDefaultRunner() != "r2" {
		t.Errorf("the workspace that moved: %v, its agent %v", w, r.Agent("ann"))
	}
	for _, id := range []string{"ws_bob", late} {
		if w := r.Workspace(id); w.GetLost() || w.GetRunner() != "r3" || r.Runner("r3").GetNumber() != 3 {
			t.Errorf("a workspace of a runner that was removed: %v", w)
		}
	}
	if w := r.Workspace("ws_kid"); w.GetRunner() != "r4" || r.Runner("r4").GetNumber() != 4 || r.Agent("kid").GetParent() != "new" || r.Agent("new") == nil {
		t.Errorf("the workspace that came since: %v", w)
	}
	if r.Agent("idle") != nil || r.Token("tk_3") != nil {
		t.Error("agents without workspaces, or tokens, were kept that the snapshot does not have")
	}
}

// A state knows the clusters that it was the state of, over further restores.
func TestRestoredStateKnowsFormerClusters(t *testing.T) {
	named := func(id string) *log {
		l := newLog(t)
		l.apply(&raftlogv1.Command{Op: &raftlogv1.Command_InitCluster{InitCluster: &raftlogv1.InitCluster{ClusterId: id}}})
		return l
	}
	restore := func(saved, into *State, lineage string) *State {
		s := New()
		if err := s.Restore(snapshotOf(t, saved)); err != nil {
			t.Fatal(err)
		}
		if err := s.KeepCluster(into.Read(), lineage); err != nil {
			t.Fatal(err)
		}
		return s
	}
	first, second, third := named("cl_1").s, named("cl_2").s, named("cl_3").s
	again := restore(second, restore(first, second, "a"), "b") // one saved before the restore
	for name, tt := range map[string]struct {
		s    *State
		want []string
	}{
		"never restored":                {first, nil},
		"its own snapshot":              {restore(first, first, "a"), nil},
		"another's":                     {restore(first, second, "a"), []string{"cl_1"}},
		"then its own":                  {again, []string{"cl_1"}},
		"then that of the next cluster": {restore(again, third, "c"), []string{"cl_2", "cl_1"}},
	} {
		if got := tt.s.Read().FormerClusters(); !slices.Equal(got, tt.want) {
			t.Errorf("%s: %v, want %v", name, got, tt.want)
		}
	}
}

// A state from an older snapshot can be behind a runner's epoch. The runner refuses
// epochs below the branch's fence, so the workspace must continue above the branch.
func TestWorkspaceContinuesAboveTheEpochThatWasFound(t *testing.T) {
	for version, want := range map[uint32]uint64{foundEpochVersion - 1: 2, foundEpochVersion: 4} {
		l := newLog(t)
		l.apply(&raftlogv1.Command{Op: &raftlogv1.Command_RaiseVersion{RaiseVersion: &raftlogv1.RaiseVersion{Version: version}}})
		l.apply(register("r1"))
		l.apply(register("r2"))
		l.apply(create("tk_1", "agent", "ann", ""))
		l.apply(assign("ws_ann", "ann", "r1"))
		l.apply(heads("r1", &raftlogv1.Head{WorkspaceId: "ws_ann", Epoch: 1, Seq: 5, Commit: "recorded"}))
		l.apply(&raftlogv1.Command{Op: &raftlogv1.Command_RecordStore{RecordStore: &raftlogv1.RecordStore{Runner: "r1", Findings: []*raftlogv1.Finding{{
			Kind: skerryv1.CopyWorkspace, Workspace: "ws_ann", Epoch: 1, BranchId: "br_0", Found: &raftlogv1.Replica{Runner: "r1", Epoch: 3, Seq: 2, Commit: "other"}}}}}})
		l.apply(reassign("ws_ann", "r2", "br_1"))
		r := l.s.Read()
		if w, b := r.Workspace("ws_ann"), r.Branch("br_1"); w.GetEpoch() != want || w.GetHead().GetEpoch() != want || b.GetEpoch() != 3 || b.GetFence() != 4 {
			t.Errorf("version %d: workspace %v, branch %v", version, w, b)
		}
	}
}

// The rule: after a restore from another cluster, each runner that has data of the present one keeps its
// number. A runner of the snapshot stays unless such a runner has its name or number.
func TestRestoredStateKeepsTheRunnersThatJoined(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		fill := func(cluster string) (*log, map[string]uint32) {
			l, numbers := newLog(t), map[string]uint32{}
			l.apply(&raftlogv1.Command{Op: &raftlogv1.Command_InitCluster{InitCluster: &raftlogv1.InitCluster{ClusterId: cluster}}})
			for _, name := range rapid.SliceOfDistinct(rapid.SampledFrom([]string{"a", "b", "c", "d"}), rapid.ID).Draw(r, cluster) {
				l.apply(register(name))
				if cluster == "saved" || rapid.Bool().Draw(r, "attached") {
					l.apply(&raftlogv1.Command{Op: &raftlogv1.Command_RecordStore{RecordStore: &raftlogv1.RecordStore{Runner: name, StoreId: cluster}}})
					numbers[name] = l.s.Read().Runner(name).GetNumber()
				}
			}
			return l, numbers
		}
		saved, before := fill("saved")
		present, joined := fill("present")
		saved.apply(create("tk_1", "agent", "ann", ""))
		want := maps.Clone(joined)
		for name, number := range before {
			saved.apply(assign("ws_"+name, "ann", name))
			if joined[name] == 0 && !slices.Contains(slices.Collect(maps.Values(joined)), number) {
				want[name] = number
			}
		}
		restored, again := New(), New()
		if err := cmp.Or(restored.Restore(snapshotOf(t, saved.s)), restored.KeepCluster(present.s.Read(), "x"), again.Restore(snapshotOf(t, restored))); err != nil {
			r.Fatal(err)
		}
		view, got := again.Read(), map[string]uint32{}
		for _, runner := range view.Runners() {
			got[runner.GetName()] = runner.GetNumber()
		}
		if !maps.Equal(got, want) {
			r.Errorf("runners %v, want %v", got, want)
		}
		for name := range before {
			// A workspace is either lost, or checked against the identity of the store that had it.
			if lost := view.Workspace("ws_" + name).GetLost(); lost != (want[name] == 0) || !lost && view.Runner(name).GetStoreId() != "saved" {
				r.Errorf("workspace on %s: lost is %v, runner %v", name, lost, view.Runner(name))
			}
		}
	})
}
