package executions

import (
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/api/ending"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

//skerry:test exempt=away: it stops and drains the runner on which it expects its command
func TestADrainEndsTheWorkOfARunnerThatMissedItsDeadline(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ leave, migrate bool }{"stop": {}, "leave running": {leave: true}, "migrate": {migrate: true}} {
		leave, migrate := c.leave, c.migrate
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := devtest.NewApart(t, "", "one")
			ann := a.MachinesOf(t, "ann")
			instance, c := ann.Start(nil), ann.Client()
			command := c.Start(t, "echo up; until [ -e go ]; do sleep 0.05; done", nil)
			a.Eventually("it runs", func() bool { return c.Log(t, command.Id, "") == "up\n" })
			a.Crash("one")
			devtest.Succeed(t, a.CA.Runners.DrainRunner, &skerryv1.DrainRunnerRequest{Runner: "one", DeadlineS: new(uint32(0)), LeaveRunning: leave, Migrate: migrate})
			a.Eventually("the drain has ended", func() bool { return a.RunnerNamed("one").Schedule == skerryv1.RunnerDrained })
			a.Nodes["one"].Start()
			a.Up("one")

			if leave {
				a.OnHost("for tree in one/workspaces/*/tree; do touch $tree/go; done")
				devtest.WantState(t, c.Wait(t, command.Id), skerryv1.StateCompleted, skerryv1.VerdictExited)
				instance.AwaitState(skerryv1.InstanceRunning, "")
				return
			}
			instance.AwaitState(skerryv1.InstanceStopped, "drained")
			if e := c.Wait(t, command.Id); e.State != skerryv1.StateCancelled || e.Verdict.GetCause() != ending.Drain {
				t.Errorf("%v", e)
			}
			a.Eventually("the drain says that no work remains", func() bool { return !strings.Contains(a.RunnerNamed("one").Drain.GetDetail(), "may still be") })
		})
	}
}
