package devices

import (
	"testing"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestAPurgeDuringAVisitLeavesNoRecordAtHome(t *testing.T) {
	s := newSite(t, "", chips(0, ""), chips(1, ""))
	ann := s.agentOn("ann", "r1")
	job := ann.Start(t, "echo private; sleep 600", &skerryv1.RunOptions{Npu: 1, IdempotencyKey: "key"})
	s.awaitState(ann, job.Id, skerryv1.StateRunning)
	devtest.OperateJSON[skerryv1.PurgeAgentResponse](s.Apart, "agent", "purge", "ann", "--yes", "--undo-period", "0")
	s.AwaitDeletions()

	next := s.agentOn("ann", "r1")
	if listed := next.Listed(t, &skerryv1.ListExecutionsRequest{}); len(listed) != 1 {
		t.Errorf("a new agent of that name sees %v, and the purged one ran %s", listed, job.Id)
	}
	s.wantRun(next, next.Start(t, "cat mine", &skerryv1.RunOptions{IdempotencyKey: "key"}), "r1", "ann\n")
}
