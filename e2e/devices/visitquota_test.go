package devices

import (
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestThePersistentHomeCountsTowardTheQuotaOnEachVisitedRunner(t *testing.T) {
	s := newSite(t, "", chips(0, "")+"limits: {workspace_bytes: 8MiB, workspace_entries: 100}\n", chips(1, "at: r2"), chips(1, "at: r3"))
	ann := s.agentOn("ann", "r1")
	inHome := func(command string) {
		t.Helper()
		s.wantRun(ann, ann.Start(t, command, &skerryv1.RunOptions{PersistentHome: new(true)}), "r1", "")
	}
	on := func(runner string) *skerryv1.RunOptions {
		return &skerryv1.RunOptions{Npu: 1, RunnerSelector: []string{"at=" + runner}, Background: true}
	}
	wantOver := func(e *skerryv1.Execution, quota string) {
		t.Helper()
		e = ann.Wait(t, e.Id)
		if v := e.GetVerdict(); v.GetKind() != skerryv1.VerdictQuotaExceeded || !strings.Contains(v.GetDetail(), quota) || e.Runner != "r3" {
			t.Fatalf("want it over its %s on r3, got %v", quota, e)
		}
	}
	inHome("head -c 6M /dev/urandom >~/big; cd; touch $(seq 60)")

	stay := on("r2")
	stay.Concurrent = new(true)
	first := ann.Start(t, "sleep 600", stay)
	s.awaitState(ann, first.Id, skerryv1.StateRunning)
	s.RestartAfter("r2", "true")
	devtest.Refuse(t, ann.Files.WriteFile, &skerryv1.WriteFileRequest{Path: "f", Concurrent: new(true),
		Content: &skerryv1.WriteFileRequest_Text{Text: strings.Repeat("x", 3<<20)}}, problem.LimitExceeded, "")

	// With a command in the queue, the workspace moves on without a return.
	next := ann.Start(t, "touch $(seq 60)", on("r3"))
	s.Cancel(ann.Client, first.Id)
	wantOver(next, "quota of 100 (workspace_entries)")
	wantOver(ann.Start(t, "rm $(seq 60); head -c 3M /dev/urandom >f; sleep 600", on("r3")), "quota of 8388608 (workspace_bytes)")

	// What the agent deletes at home does not count on the next visit.
	inHome("rm f ~/*")
	s.wantRun(ann, ann.Start(t, "head -c 6M /dev/urandom >f; touch $(seq 60)", on("r3")), "r3", "")
}
