package state

import (
	"fmt"

	"pgregory.net/rapid"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// checkMoves: a workspace is on one runner, each runner that had it before keeps
// one branch for each lower epoch, and indexes show what records say.
func checkMoves(t rapid.TB, r Reader) {
	open := map[string]bool{}
	for _, tr := range r.OpenTransfers() {
		open[tr.GetId()] = true
	}
	for _, tr := range r.TransfersOfAgent("ann") {
		if open[tr.GetId()] == settled(tr.GetState()) || (tr.GetEnded() != nil) != skerryv1.TransferEnded(tr.GetState()) {
			t.Fatalf("transfer %v, open %v", tr, open[tr.GetId()])
		}
	}
	for i := range 5 {
		w := r.Workspace(fmt.Sprintf("ws_%d", i))
		if w == nil {
			continue
		}
		seen := map[string]bool{w.GetRunner(): true}
		for _, b := range r.BranchesOfWorkspace(w.GetId()) {
			if seen[b.GetRunner()] && !r.Recovers() || seen[fmt.Sprint(b.GetRunner(), "@", b.GetEpoch())] || b.GetEpoch() >= w.GetEpoch() || b.GetFence() != b.GetEpoch()+1 || b.GetAgent() != w.GetAgent() {
				t.Fatalf("branch %v of workspace %v", b, w)
			}
			seen[b.GetRunner()], seen[fmt.Sprint(b.GetRunner(), "@", b.GetEpoch())] = true, true
		}
		if head := w.GetHead(); head != nil && head.GetEpoch() > w.GetEpoch() {
			t.Fatalf("workspace %v has a head of a later epoch", w)
		}
	}
}
