package devices

import (
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// train starts a command that visits r2, and prints "trained" when finish is called.
func (s site) train(m *devtest.Mover) (e *skerryv1.Execution, finish func()) {
	s.t.Helper()
	e = m.Start(s.t, "echo begun > model; read line; echo trained | tee -a model", &skerryv1.RunOptions{Npu: 1, Background: true, Interactive: &skerryv1.Interactive{Stdin: true}})
	s.awaitState(m, e.Id, skerryv1.StateRunning)
	return e, func() {
		s.t.Helper()
		devtest.Succeed(s.t, m.Executions.WriteInput, &skerryv1.WriteInputRequest{ExecutionId: e.Id, Data: []byte("\n"), Close: true})
	}
}

func TestADrainOfTheHomeLetsAVisitContinue(t *testing.T) {
	for name, c := range map[string]struct {
		drain *skerryv1.DrainRunnerRequest
		// home is the workspace's home after the drain.
		home      string
		obstacles int
	}{
		"plain":             {&skerryv1.DrainRunnerRequest{Runner: "r1"}, "r1", 0},
		"migrate":           {&skerryv1.DrainRunnerRequest{Runner: "r1", Migrate: true}, "r2", 0},
		"migrate elsewhere": {&skerryv1.DrainRunnerRequest{Runner: "r1", Migrate: true, MigrateTo: []string{"r3"}}, "r1", 1},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, "", chips(0, ""), chips(1, ""), chips(0, ""))
			ann := s.agentOn("ann", "r1")
			training, finish := s.train(ann)
			keyed := &skerryv1.RunOptions{Npu: 1, Background: true, IdempotencyKey: "next"}
			next := ann.Start(t, "cat model", keyed)

			drain := s.drainNow(c.drain)
			if drain.Cancelled != 0 || len(drain.GetMigration().GetObstacles()) != c.obstacles || !strings.Contains(drain.Detail, "2 commands") {
				t.Errorf("the drain: %v", drain)
			}
			if ws := s.workspace(ann); ws.Runner != c.home {
				t.Errorf("want the home %s, got %v", c.home, ws)
			}
			finish()
			s.wantRun(ann, training, "r2", "trained\n")
			s.wantRun(ann, next, "r2", "begun\ntrained\n")
			if again := ann.Start(t, "cat model", keyed); again.Id != next.Id {
				t.Errorf("the key started %s after %s", again.Id, next.Id)
			}

			// The remedy of an obstacle works, and a workspace that has a new home needs the old one no longer.
			if !c.drain.Migrate {
				return
			}
			if again := s.drainNow(c.drain); len(again.GetMigration().GetObstacles()) > 0 {
				t.Errorf("the second drain: %v", again)
			}
			devtest.Succeed(t, s.CA.Runners.RemoveRunner, &skerryv1.RemoveRunnerRequest{Runner: "r1"})
			s.wantRun(ann, ann.Start(t, "cat mine model", onChips(1)), "r2", "ann\nbegun\ntrained\n")
		})
	}
}
