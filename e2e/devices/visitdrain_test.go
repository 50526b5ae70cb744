package devices

import (
	"strings"
	"testing"
	"time"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/api/ending"
	"skerry.internal/proto/problem"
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
			plainRunner := "r2"
			if c.migrate { // it needs no chips, and the new home can run it
				plainRunner = s.workspace(ann).Runner
			}
			s.wantRun(ann, plain, plainRunner, "plain\n")
			s.wantRun(bob, first, "r2", "")
		})
	}
}

// crashForGood returns when the cluster has recorded that a runner is down. A drain that
// begins before then waits a minute for the runner, because it may be restarting.
func (s site) crashForGood(runner string) {
	s.t.Helper()
	before := time.Now()
	s.Crash(runner)
	s.Eventually(runner+" is recorded as down", func() bool { return s.RunnerNamed(runner).GetLastSeen().AsTime().After(before) })
}

func TestADrainOfAHomeThatIsDownEndsAndLetsAVisitContinue(t *testing.T) {
	for name, c := range map[string]struct {
		drain *skerryv1.DrainRunnerRequest
		// home is the workspace's home after the drain.
		home string
	}{
		"plain":             {&skerryv1.DrainRunnerRequest{Runner: "r1"}, "r1"},
		"leave running":     {&skerryv1.DrainRunnerRequest{Runner: "r1", LeaveRunning: true}, "r1"},
		"migrate":           {&skerryv1.DrainRunnerRequest{Runner: "r1", Migrate: true}, "r2"},
		"migrate elsewhere": {&skerryv1.DrainRunnerRequest{Runner: "r1", Migrate: true, MigrateTo: []string{"r3"}}, "r1"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, "", chips(0, ""), chips(2, ""), chips(0, ""))
			ann, bob := s.agentOn("ann", "r1"), s.agentOn("bob", "r1")
			training, finish := s.train(ann)
			next := ann.Start(t, "cat model", onChips(1))
			named := ann.Start(t, "true", &skerryv1.RunOptions{Runner: "r1", Background: true})
			ofBob := s.stay(bob)
			s.crashForGood("r1")
			s.Cancel(bob.Client, ofBob.Id)
			s.awaitState(bob, ofBob.Id, skerryv1.StateCancelled)

			s.drainNow(c.drain)
			for _, m := range []*devtest.Mover{ann, bob} {
				if ws := s.workspace(m); ws.Runner != c.home || ws.State != skerryv1.WorkspaceReady {
					t.Errorf("want a usable workspace with the home %s, got %v", c.home, ws)
				}
			}
			devtest.Succeed(t, bob.Files.ReadFile, &skerryv1.ReadFileRequest{Path: "mine"})

			s.Nodes["r1"].Start()
			s.Up("r1")
			if !c.drain.LeaveRunning {
				s.awaitState(ann, named.Id, skerryv1.StateCancelled)
				s.Eventually("the drain says that no work remains", func() bool { return !strings.Contains(s.RunnerNamed("r1").Drain.GetDetail(), "may still be") })
			}
			finish()
			s.wantRun(ann, training, "r2", "trained\n")
			s.wantRun(ann, next, "r2", "begun\ntrained\n")
		})
	}
}

func TestADrainedHomeRefusesCommandsWithRemediesThatWork(t *testing.T) {
	const remedy = "after it is uncordoned, or after a drain of r1 with --migrate has moved your workspace (skerry runner drain)"
	s := newSite(t, "", chips(0, ""), chips(2, ""))
	ann, bob := s.agentOn("ann", "r1"), s.agentOn("bob", "r1")
	training, finish := s.train(bob)
	s.drainNow(&skerryv1.DrainRunnerRequest{Runner: "r1"})
	for _, m := range []*devtest.Mover{ann, bob} {
		for _, options := range []*skerryv1.RunOptions{{}, {IdempotencyKey: "plain"}, {Npu: 1}, {Npu: 1, IdempotencyKey: "chips"}} {
			devtest.Refuse(t, m.Executions.RunShell, &skerryv1.RunShellRequest{Command: "true", Options: options}, problem.RunnerDraining, remedy)
		}
	}

	devtest.Succeed(t, s.CA.Runners.UncordonRunner, &skerryv1.UncordonRunnerRequest{Runner: "r1"})
	s.wantRun(ann, ann.Start(t, "cat mine", onChips(1)), "r2", "ann\n")

	s.drainNow(&skerryv1.DrainRunnerRequest{Runner: "r1"})
	s.CommandAs(s.Ready.Token, "runner", "drain", "r1", "--migrate")
	s.wantRun(ann, ann.Start(t, "cat mine", onChips(1)), "r2", "ann\n")
	next := bob.Start(t, "cat mine", onChips(1))
	finish()
	s.wantRun(bob, training, "r2", "trained\n")
	s.wantRun(bob, next, "r2", "bob\n")
}

//skerry:test slow
func TestADrainedRunnerRefusesJoinsOfItsVisitors(t *testing.T) {
	s := newSite(t, "", chips(0, ""), chips(1, ""))
	ann := s.agentOn("ann", "r1")
	job := s.stay(ann)
	devtest.Succeed(t, s.CA.Runners.DrainRunner, &skerryv1.DrainRunnerRequest{Runner: "r2"})
	for _, key := range []string{"", "once"} {
		request := &skerryv1.RunShellRequest{Command: "true", Options: &skerryv1.RunOptions{Join: job.Id, IdempotencyKey: key}}
		devtest.Refuse(t, ann.Executions.RunShell, request, problem.RunnerDraining, "r2")
	}

	// A migration refuses no command.
	devtest.Succeed(t, s.CA.Runners.DrainRunner, &skerryv1.DrainRunnerRequest{Runner: "r2", Migrate: true})
	s.wantRun(ann, ann.Start(t, "cat mine", &skerryv1.RunOptions{Join: job.Id}), "r2", "ann\n")
}
