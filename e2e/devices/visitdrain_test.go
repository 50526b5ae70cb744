package devices

import (
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/api/ending"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// drainNow drains a runner with a deadline that has passed, and returns the result.
func (s site) drainNow(req *skerryv1.DrainRunnerRequest) *skerryv1.RunnerDrain {
	s.t.Helper()
	req.DeadlineS = new(uint32(0))
	devtest.Succeed(s.t, s.CA.Runners.DrainRunner, req)
	s.Eventually("the runner is drained", func() bool { return s.RunnerNamed(req.Runner).GetSchedule() == skerryv1.RunnerDrained })
	return s.RunnerNamed(req.Runner).GetDrain()
}

func TestADrainKeepsTheCommandsThatWaitForOtherRunners(t *testing.T) {
	for name, c := range map[string]struct {
		chips   int
		migrate bool
	}{"no chips": {0, false}, "no chips, migrate": {0, true}, "busy chips": {1, false}} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, "", chips(c.chips, ""), chips(1, ""), chips(0, ""))
			ann, bob := s.agentOn("ann", "r1"), s.agentOn("bob", "r1")
			release := s.hold("r2", 1)
			if c.chips > 0 {
				s.hold("r1", 1) // the deadline frees this chip, but no command may take it
			}
			waiting := ann.Start(t, "cat mine", onChips(1))
			plain := ann.Start(t, "echo plain", devtest.Background())
			first := bob.Start(t, "true", onChips(1))
			named := bob.Start(t, "true", &skerryv1.RunOptions{Runner: "r1", Background: true})
			s.awaitReason(ann, waiting.Id, "devices on")

			s.drainNow(&skerryv1.DrainRunnerRequest{Runner: "r1", Migrate: c.migrate})
			if got := bob.Wait(t, named.Id); got.State != skerryv1.StateCancelled || got.GetVerdict().GetCause() != ending.Drain {
				t.Errorf("the command that names the drained runner: %v", got)
			}
			release()
			s.wantRun(ann, waiting, "r2", "ann\n")
			s.wantRun(ann, plain, "r2", "plain\n")
			s.wantRun(bob, first, "r2", "")
		})
	}
}
