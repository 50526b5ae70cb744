package devices

import (
	"slices"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestAnAdminSeesNoWaitOfARunningVisitor(t *testing.T) {
	t.Parallel()
	s := newSite(t, "", chips(0, ""), chips(1, ""))
	job := s.stay(s.agentOn("ann", "r1"))
	all := devtest.Succeed(t, s.CA.Executions.ListExecutions, &skerryv1.ListExecutionsRequest{Everybody: true}).Executions
	at := slices.IndexFunc(all, func(e *skerryv1.Execution) bool { return e.Id == job.Id })
	if at < 0 || all[at].State != skerryv1.StateRunning || all[at].WaitingFor != "" {
		t.Errorf("the admin lists %v", all)
	}
}
