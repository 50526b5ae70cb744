package live

import (
	"context"
	"testing"
	"time"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/runnerd/internal/exec/supervised"
	"skerry.internal/sandbox/supervisor"
)

// The host works again by the time that it is probed, as after a restart of the daemon.
func TestI12ASetupThatTimedOutIsTheClusters(t *testing.T) {
	r := Runtime{Open: t.Context(), HostFails: func(context.Context) bool { return false }}
	for cause, want := range map[exitcause.Cause]string{exitcause.SetupTimedOut: ending.RunnerError, exitcause.ChdirFailed: "", exitcause.Other: ""} {
		exit := supervisor.Exit{Kind: supervisor.KindStartFailed, Cause: cause}
		if got := r.FaultOf(&Execution{Process: &supervised.Process{}}, exit, nil, time.Now()); got.Cause != want {
			t.Errorf("%s: %q, want %q", cause, got.Cause, want)
		}
	}
}
