package devices

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// pruner is an agent whose workspace is on r1.
type pruner struct {
	*devtest.Mover
	t       *testing.T
	storage rpc.StorageServiceClient
	outputs rpc.OutputServiceClient
}

func (s site) pruner() pruner {
	m, token := s.agentWithToken("ann", "r1")
	return pruner{m, s.t, rpc.NewStorageServiceClient(s.Connection(token)), rpc.NewOutputServiceClient(s.Connection(token))}
}

func (p pruner) keep(snapshots uint32) *skerryv1.PruneStorageResponse {
	p.t.Helper()
	return devtest.Succeed(p.t, p.storage.PruneStorage, &skerryv1.PruneStorageRequest{KeepSnapshots: &snapshots})
}

// history returns the snapshots, newest first.
func (p pruner) history() (snapshots []*skerryv1.Snapshot) {
	p.t.Helper()
	for _, r := range devtest.Succeed(p.t, p.Workspaces.History, &skerryv1.HistoryRequest{Limit: 1000}).Revisions {
		snapshots = append(snapshots, r.Snapshot)
	}
	return snapshots
}

// writeAndDelete leaves a file of 20 MiB only in the history, and returns the snapshot that has it.
func (p pruner) writeAndDelete() *skerryv1.Snapshot {
	p.t.Helper()
	p.Sh(p.t, "head -c 20M /dev/urandom > secret")
	with := p.history()[0]
	p.Sh(p.t, "rm secret")
	return with
}

// wantGone checks every way to the snapshot of writeAndDelete.
func (p pruner) wantGone(old *skerryv1.Snapshot) {
	p.t.Helper()
	if slices.ContainsFunc(p.history(), func(s *skerryv1.Snapshot) bool { return s.Commit == old.Commit }) {
		p.t.Error("the history has the pruned snapshot")
	}
	if changes := devtest.Succeed(p.t, p.Files.FileHistory, &skerryv1.FileHistoryRequest{Path: "secret"}).Revisions; len(changes) > 0 {
		p.t.Errorf("the file's history has %v", changes)
	}
	devtest.Refuse(p.t, p.Workspaces.History, &skerryv1.HistoryRequest{PageToken: old.Commit}, problem.NotFound, "expired")
	devtest.Refuse(p.t, p.Workspaces.Diff, &skerryv1.DiffRequest{From: old.Digest}, problem.NotFound, "expired")
	devtest.Refuse(p.t, p.Workspaces.RestoreWorkspace, &skerryv1.RestoreWorkspaceRequest{Snapshot: old.Digest, Path: "secret"}, problem.NotFound, "expired")
}

func (s site) hasSecret(runner string) bool { return s.Stored(runner) > 15<<20 }

func (s site) awaitFreed(runner string) {
	s.t.Helper()
	s.Eventually(runner+" has freed the space", func() bool { return !s.hasSecret(runner) })
}

// visitBriefly leaves the workspace idle on r2, where it stays for a few seconds.
func (s site) visitBriefly(m *devtest.Mover) {
	s.t.Helper()
	s.wantRun(m, m.Start(s.t, "true", onChips(1)), "r2", "")
}

func (s site) endVisit(m *devtest.Mover, job *skerryv1.Execution) {
	s.t.Helper()
	s.Cancel(m.Client, job.Id)
	m.Wait(s.t, job.Id)
	s.awaitHome(m)
}

func TestAPruneDuringAVisitFreesTheHome(t *testing.T) {
	for name, replicated := range map[string]bool{"without a replica": false, "with a replica": true} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, "", chips(0, ""), chips(1, ""))
			ann := s.pruner()
			old := ann.writeAndDelete()
			job := s.stay(ann.Mover)
			if id := s.workspace(ann.Mover).Id; replicated {
				devtest.Succeed(t, ann.Workspaces.SetReplication, &skerryv1.SetReplicationRequest{Workspace: id, Policy: skerryv1.ReplicateOnCommit})
				ann.Write(t, "later", "1")
				s.Replicated(ann.Mover, id)
			}
			if !s.hasSecret("r1") {
				t.Fatal("the test does not measure the home's store")
			}
			ann.keep(1)
			s.awaitFreed("r1")
			s.endVisit(ann.Mover, job)
			ann.wantGone(old)
			ann.WantOutput(t, "cat mine", nil, "ann\n")
		})
	}
}

func TestAPruneRightAfterAVisitingCommandFreesTheHome(t *testing.T) {
	s := newSite(t, "", chips(0, ""), chips(1, ""))
	ann := s.pruner()
	old := ann.writeAndDelete()
	s.visitBriefly(ann.Mover)
	if freed := ann.keep(1).FreedBytes; freed < 20<<20 {
		t.Errorf("%d bytes were freed", freed)
	}
	s.awaitFreed("r1")
	ann.wantGone(old)
}

func TestAPruneAfterAVisitFreesBothRunners(t *testing.T) {
	s := newSite(t, "", chips(0, ""), chips(1, ""))
	ann := s.pruner()
	old := ann.writeAndDelete()
	s.endVisit(ann.Mover, s.stay(ann.Mover))
	ann.keep(1)
	s.awaitFreed("r1")
	s.awaitFreed("r2")
	s.visitBriefly(ann.Mover)
	ann.wantGone(old)
}

//skerry:test exempt=restarted: it keeps a runner down
func TestAPruneReachesARunnerThatWasDown(t *testing.T) {
	t.Run("visited earlier", func(t *testing.T) {
		s := newSite(t, "", chips(0, ""), chips(1, ""))
		ann := s.pruner()
		old := ann.writeAndDelete()
		s.endVisit(ann.Mover, s.stay(ann.Mover))
		s.Crash("r2")
		ann.keep(1)
		s.Nodes["r2"].Start()
		s.Up("r2")
		s.visitBriefly(ann.Mover)
		ann.wantGone(old)
		s.awaitFreed("r2")
	})
	t.Run("home", func(t *testing.T) {
		s := newSite(t, "", chips(0, ""), chips(1, ""))
		ann := s.pruner()
		old := ann.writeAndDelete()
		job := s.stay(ann.Mover)
		s.Crash("r1")
		devtest.Refuse(t, ann.storage.PruneStorage, &skerryv1.PruneStorageRequest{Logs: true}, problem.RunnerUnreachable, `"r1"`)
		ann.keep(1)
		s.Nodes["r1"].Start()
		s.Up("r1")
		s.endVisit(ann.Mover, job)
		ann.wantGone(old)
		s.awaitFreed("r1")
	})
}

func TestASnapshotThatExpiredAtHomeIsGoneOnAVisit(t *testing.T) {
	s := newSite(t, "", chips(0, "")+"store: {keep_snapshots: 4, min_snapshots: 2, collect_every: 1s}\n", chips(1, ""))
	ann := s.pruner()
	old := ann.writeAndDelete()
	s.endVisit(ann.Mover, s.stay(ann.Mover))
	for i := range 4 {
		ann.Write(t, "later", fmt.Sprint(i))
	}
	s.Eventually("the snapshot has expired", func() bool { return len(ann.history()) == 4 })
	s.visitBriefly(ann.Mover)
	ann.wantGone(old)
	s.awaitFreed("r2")
}

func TestABranchOnTheVisitedRunnerDoesNotShortenTheHistory(t *testing.T) {
	s := newSite(t, "", chips(0, ""), chips(1, "")+"store: {keep_snapshots: 1000, min_snapshots: 2, collect_every: 100ms}\n")
	m, _ := s.agentWithToken("ann", "r2")
	ann := pruner{Mover: m, t: t}
	for i := range 6 {
		ann.Write(t, "f", fmt.Sprint(i))
	}
	s.MustReassign(s.workspace(m).Id, "r1", false)
	s.awaitHome(m)
	ann.Sh(t, "true")
	s.RestartAfter("r2", "sed -i 's/keep_snapshots: 1000/keep_snapshots: 2/' r2.yaml")
	before := len(ann.history())

	job := s.stay(m)
	// Another workspace shows that r2 has collected garbage since the arrival.
	witness := pruner{Mover: s.agentOn("bob", "r2"), t: t}
	for i := range 3 {
		witness.Write(t, "f", fmt.Sprint(i))
	}
	s.Eventually("r2 has shortened its own workspace's history", func() bool { return len(witness.history()) == 2 })
	s.endVisit(m, job)
	if after := len(ann.history()); after < before {
		t.Errorf("%d of %d snapshots are left", after, before)
	}
}

func TestAVisitorKeepsAsManyRevisionsAsItsHomeWould(t *testing.T) {
	s := newSite(t, "", chips(0, "")+"environments: {offline: true}\n", chips(1, "")+"environments: {offline: true, keep_revisions: 1}\n")
	mover, ann := s.agentOn("ann", "r1"), s.Keeper("ann")
	env := ann.MakeEnvironment(t)
	ann.Wheel(env, "", "first", "1.0")
	ann.Wheel(env, "", "second", "1.0")
	count := func() int {
		return len(devtest.Succeed(t, ann.Env.ListRevisions, &skerryv1.ListRevisionsRequest{EnvironmentId: env}).Revisions)
	}
	before := count()

	job := s.stay(mover)
	s.RestartAfter("r2", "true") // each start removes old revisions
	if during := count(); during != before {
		t.Errorf("%d of %d revisions are left on r2", during, before)
	}
	s.endVisit(mover, job)
	if after := count(); after != before {
		t.Errorf("%d of %d revisions are left", after, before)
	}
}

func TestAPruneOfLogsDuringAVisitReachesTheHome(t *testing.T) {
	s := newSite(t, "", chips(0, ""), chips(1, ""))
	ann := s.pruner()
	atHome := ann.Sh(t, "echo private")
	away := ann.Wait(t, ann.Start(t, "echo private", onChips(1)).Id)
	job := s.stay(ann.Mover)
	saved := devtest.Succeed(t, ann.outputs.SaveOutput, &skerryv1.SaveOutputRequest{Text: "private"})

	devtest.Succeed(t, ann.storage.PruneStorage, &skerryv1.PruneStorageRequest{Logs: true})
	wantGone := func() {
		t.Helper()
		for _, id := range []string{atHome.Id, away.Id} {
			if text := ann.Get(t, id).Stdout.GetText(); strings.Contains(text, "private") {
				t.Errorf("%s still has the output %q", id, text)
			}
		}
		devtest.Refuse(t, ann.outputs.ReadOutput, &skerryv1.ReadOutputRequest{Ref: saved.Ref}, problem.NotFound, "")
	}
	wantGone()
	s.endVisit(ann.Mover, job)
	wantGone()
}

func TestWhatAVisitRemovesFromEnvironmentsStaysGone(t *testing.T) {
	const config = "environments: {offline: true, keep_revisions: 1}\n"
	s := newSite(t, "", chips(0, "")+config, chips(1, "")+config)
	mover, ann := s.agentOn("ann", "r1"), s.Keeper("ann")
	env := ann.MakeEnvironment(t)
	other := devtest.Succeed(t, ann.Env.CreateEnvironment, &skerryv1.CreateEnvironmentRequest{Name: "other", Base: "science"})
	ann.Ended(other.Revision)
	pinned := ann.Wheel(env, "", "first", "1.0")
	devtest.Succeed(t, ann.Env.PinRevision, &skerryv1.PinRevisionRequest{RevisionId: pinned.Id, Pinned: true})
	revisions := func() (ids []string) {
		for _, r := range devtest.Succeed(t, ann.Env.ListRevisions, &skerryv1.ListRevisionsRequest{EnvironmentId: env}).Revisions {
			ids = append(ids, r.Id)
		}
		return ids
	}

	job := s.stay(mover)
	devtest.Succeed(t, ann.Env.DeleteEnvironment, &skerryv1.DeleteEnvironmentRequest{EnvironmentId: other.Environment.Id})
	devtest.Succeed(t, ann.Env.PinRevision, &skerryv1.PinRevisionRequest{RevisionId: pinned.Id})
	ann.Wheel(env, "", "second", "1.0")
	ann.Wheel(env, "", "third", "1.0")
	s.Eventually("the unpinned revision is removed", func() bool { return !slices.Contains(revisions(), pinned.Id) })
	want := revisions()
	s.endVisit(mover, job)

	if got := revisions(); !slices.Equal(got, want) {
		t.Errorf("the revisions are %v, and were %v during the visit", got, want)
	}
	if listed := devtest.Succeed(t, ann.Env.ListEnvironments, &skerryv1.ListEnvironmentsRequest{}).Environments; len(listed) != 1 {
		t.Errorf("the environments are %v", listed)
	}
	s.Eventually("the deleted environment is unknown", func() bool {
		err := devtest.CallErr(ann.Env.ListRevisions, &skerryv1.ListRevisionsRequest{EnvironmentId: other.Environment.Id})
		return problem.Of(err).GetReason() == problem.NotFound
	})
}

// The model is the list of the retained commits, newest first.
func TestRandomVisitsAndPrunesKeepTheModelsHistory(t *testing.T) {
	s := newSite(t, "", chips(0, "at: r1"), chips(1, "at: r2"), chips(1, "at: r3"))
	ann := s.pruner()
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	model := []string{ann.history()[0].Commit}
	files := "ann\n"
	for step := range 30 {
		if random.IntN(3) == 0 {
			keep := 1 + random.IntN(3)
			t.Logf("keep %d", keep)
			if removed := ann.keep(uint32(keep)).RemovedSnapshots; int(removed) != max(0, len(model)-keep) {
				t.Errorf("keeping %d of %d snapshots removed %d", keep, len(model), removed)
			}
			model = model[:min(keep, len(model))]
		} else {
			runner := fmt.Sprint("r", 1+random.IntN(3))
			t.Logf("write on %s", runner)
			files += fmt.Sprintln(step)
			e := ann.Start(t, fmt.Sprintf("echo %d >> mine; cat mine", step), &skerryv1.RunOptions{RunnerSelector: []string{"at=" + runner}})
			s.wantRun(ann.Mover, e, runner, files)
			model = slices.Insert(model, 0, ann.history()[0].Commit)
		}
		var got []string
		for _, snapshot := range ann.history() {
			got = append(got, snapshot.Commit)
		}
		if !slices.Equal(got, model) {
			t.Fatalf("the history is %v, want %v", got, model)
		}
	}
}
