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

// migrate begins a drain of r1 that has time, and returns a function that waits for its end.
func (s site) migrate() (await func()) {
	s.t.Helper()
	devtest.Succeed(s.t, s.CA.Runners.DrainRunner, &skerryv1.DrainRunnerRequest{Runner: "r1", Migrate: true})
	return func() {
		s.t.Helper()
		s.Eventually("the runner is drained", func() bool { return s.RunnerNamed("r1").GetSchedule() == skerryv1.RunnerDrained })
	}
}

func (s site) awaitObstacle(text string) {
	s.t.Helper()
	s.Eventually("the drain waits for "+text, func() bool { return strings.Contains(s.RunnerNamed("r1").GetDrain().GetMigration().String(), text) })
}

//skerry:test slow
func TestAMigrationWaitsForTheCommandsThatNeedTheHome(t *testing.T) {
	const needsHome = "queued commands that only runner r1 can run"
	begin := func(t *testing.T, atHome int) (site, *devtest.Mover, func(npu uint32) *skerryv1.Execution) {
		s := newSite(t, "", chips(atHome, ""), chips(1, ""))
		ann := s.agentOn("ann", "r1")
		ann.Prints(t, &skerryv1.RunOptions{PersistentHome: new(true)}, "echo 100 > ~/step", "")
		return s, ann, func(npu uint32) *skerryv1.Execution {
			return ann.Start(t, "cat ~/step || echo 0", &skerryv1.RunOptions{Npu: npu, PersistentHome: new(true), Background: true})
		}
	}
	t.Run("behind a visit", func(t *testing.T) {
		s, ann, resume := begin(t, 0)
		_, finish := s.train(ann)
		e := resume(0)
		await := s.migrate()
		s.awaitObstacle(needsHome)
		s.Crash("r1")
		s.Eventually("the home is down", func() bool { return s.RunnerNamed("r1").GetState() != skerryv1.RunnerUp })
		s.Nodes["r1"].Start()
		s.Up("r1")
		finish()
		s.wantRun(ann, e, "r1", "100\n")
		await()
		s.wantRun(ann, ann.Start(t, "cat mine", nil), "r2", "ann\n")
	})
	t.Run("behind a command that has yet to visit", func(t *testing.T) {
		s, ann, resume := begin(t, 0)
		release := s.hold("r2", 1)
		first := ann.Start(t, "cat mine", onChips(1))
		e := resume(0)
		await := s.migrate()
		s.awaitObstacle(needsHome)
		release()
		s.wantRun(ann, first, "r2", "ann\n")
		s.wantRun(ann, e, "r1", "100\n")
		await()
	})
	t.Run("for the home's chips", func(t *testing.T) {
		s, ann, resume := begin(t, 1)
		release := s.hold("r1", 1)
		e := resume(1)
		await := s.migrate()
		s.awaitObstacle(needsHome)
		release()
		s.wantRun(ann, e, "r1", "100\n")
		await()
	})
	t.Run("past the deadline", func(t *testing.T) {
		s, ann, resume := begin(t, 0)
		_, finish := s.train(ann)
		e := resume(0)
		s.drainNow(&skerryv1.DrainRunnerRequest{Runner: "r1", Migrate: true})
		finish()
		if e = ann.Wait(t, e.Id); e.State == skerryv1.StateCompleted || e.GetStdout().GetText() != "" {
			t.Errorf("it has run: %v", e)
		}
	})
	t.Run("moved by hand from a draining home", func(t *testing.T) {
		s, ann, resume := begin(t, 1)
		s.hold("r1", 1)
		e := resume(1)
		devtest.Succeed(t, s.CA.Runners.DrainRunner, &skerryv1.DrainRunnerRequest{Runner: "r1"})
		s.MustReassign(s.workspace(ann).Id, "r2", false)
		if e = ann.Wait(t, e.Id); e.State == skerryv1.StateCompleted || !strings.Contains(e.String(), "it cannot follow: its persistent home is there") {
			t.Errorf("want a refusal, got %v", e)
		}
	})
}
