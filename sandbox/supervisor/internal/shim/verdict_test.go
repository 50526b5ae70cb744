package shim

import (
	"testing"

	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

func TestASetupTimeoutHasACauseUnlessTheSandboxWasBroken(t *testing.T) {
	for want, o := range map[exitcause.Cause]outcome{
		exitcause.SetupTimedOut: {},
		exitcause.ChdirFailed:   {broken: "no such directory", brokenCause: exitcause.ChdirFailed},
	} {
		o.setupTimedOut()
		if exit := o.verdict(); exit.Kind != wire.KindStartFailed || exit.Cause != want {
			t.Errorf("%+v, want %s", exit, want)
		}
	}
}
