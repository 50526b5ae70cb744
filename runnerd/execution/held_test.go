package execution

import (
	"log/slog"
	"testing"
	"testing/synctest"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/exec/supervised"
)

func TestCutOffDetailNamesTheCause(t *testing.T) {
	e, x := pilotWith(Launch{})
	e.live.CutOff(&skerryv1.PoolProblem{Reason: "PREEMPTED"})
	const cause = "the pilot's allocation ended (PREEMPTED)"
	for _, c := range []struct{ kind, detail, want string }{
		{skerryv1.VerdictCancelled, cutOffReason + "; the command was ended by SIGTERM", cause + "; the command was ended by SIGTERM"},
		{skerryv1.VerdictSignaled, "", cause},
		{skerryv1.VerdictLost, "no verdict", cause + "; the command was killed with its supervisor"},
		{skerryv1.VerdictExited, "", ""},
	} {
		v := &skerryv1.Verdict{Kind: c.kind, Detail: c.detail}
		if e.markCutOff(x, v); v.Detail != c.want {
			t.Errorf("%s: %q, want %q", c.kind, v.Detail, c.want)
		}
	}
}

func TestCommandIsSignalledBeforeThePilot(t *testing.T) {
	for _, v := range []*skerryv1.Verdict{
		{Kind: skerryv1.VerdictLost},
		{Kind: skerryv1.VerdictSignaled, Signal: "SIGTERM"},
		{Kind: skerryv1.VerdictSignaled, Signal: "SIGKILL"},
		{Kind: skerryv1.VerdictExited, ExitCode: new(int32(143))},
	} {
		synctest.Test(t, func(t *testing.T) {
			e, x := pilotWith(Launch{})
			if e.markCutOff(x, v) {
				t.Errorf("while the allocation lasts: %v", v)
			}
			go e.markCutOff(x, v)
			synctest.Wait()
			e.CutOff(&skerryv1.PoolProblem{Reason: "CANCELLED"})
			synctest.Wait()
			if v.Kind != skerryv1.VerdictCancelled || v.ExitCode != nil || v.Reason != "ALLOCATION_ENDED" || v.PilotEnd != "CANCELLED" {
				t.Errorf("after its end: %v", v)
			}
		})
	}
}

func TestRankIsStoppedBeforeThePilotIsSignalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, x := pilotWith(Launch{Rank: &Rank{Index: 1, Size: 2}})
		v := &skerryv1.Verdict{Kind: skerryv1.VerdictLost}
		x.Process.Mark(supervised.Stop{Reason: "rank 0 failed"})
		go e.markCutOff(x, v)
		synctest.Wait()
		e.CutOff(&skerryv1.PoolProblem{Reason: "PREEMPTED"})
		synctest.Wait()
		if v.Kind != skerryv1.VerdictCancelled || v.PilotEnd != "PREEMPTED" {
			t.Errorf("the verdict is %v", v)
		}
	})
}

func pilotWith(l Launch) (*Engine, *live.Execution) {
	e := &Engine{Instances: &InstanceWork{Instances: noInstances{}}, cfg: Config{Pilot: true}, live: live.NewSet(false), metrics: &metrics{}, log: slog.New(slog.DiscardHandler)}
	x := e.newExecution(nil, &skerryv1.Execution{}, l)
	e.live.Add(x)
	return e, x
}
