package execution

import (
	"testing"
	"testing/synctest"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestCutOffDetailNamesTheCause(t *testing.T) {
	e := &Engine{Instances: &InstanceWork{Instances: noInstances{}}, live: &liveSet{cutOff: &skerryv1.PoolProblem{Reason: "PREEMPTED"}}}
	const cause = "the pilot's allocation ended (PREEMPTED)"
	for _, c := range []struct{ kind, detail, want string }{
		{skerryv1.VerdictCancelled, cutOffReason + "; the command was ended by SIGTERM", cause + "; the command was ended by SIGTERM"},
		{skerryv1.VerdictSignaled, "", cause},
		{skerryv1.VerdictLost, "no verdict", cause + "; the command was killed with its supervisor"},
		{skerryv1.VerdictExited, "", ""},
	} {
		v := &skerryv1.Verdict{Kind: c.kind, Detail: c.detail}
		if e.markCutOff(&live{}, v); v.Detail != c.want {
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
			x := newLive(nil, nil, nil, Launch{})
			e := &Engine{Instances: &InstanceWork{Instances: noInstances{}}, cfg: Config{Pilot: true}, live: &liveSet{byID: map[string]*live{"x": x}}}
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
		x, v := newLive(nil, nil, nil, Launch{Rank: &Rank{Index: 1, Size: 2}}), &skerryv1.Verdict{Kind: skerryv1.VerdictLost}
		e := &Engine{Instances: &InstanceWork{Instances: noInstances{}}, cfg: Config{Pilot: true}, live: &liveSet{byID: map[string]*live{"x": x}}}
		x.requestCancel("rank 0 failed")
		go e.markCutOff(x, v)
		synctest.Wait()
		e.CutOff(&skerryv1.PoolProblem{Reason: "PREEMPTED"})
		synctest.Wait()
		if v.Kind != skerryv1.VerdictCancelled || v.PilotEnd != "PREEMPTED" {
			t.Errorf("the verdict is %v", v)
		}
	})
}
