package instancestate

import (
	"skerry.internal/internal/api/ending"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// EmulatedCommandEnded counts a command whose end may be due to the slowness of emulation.
//
// Docker's API has no timeouts, so a harness enforces its own by killing the command or removing the container.
// That looks the same as the end of a background server, so kills are counted separately from timeouts.
type EmulatedCommandEnded struct {
	Verdict *skerryv1.Verdict
	Main    bool
}

func (e EmulatedCommandEnded) apply(t *transition) error {
	// A shell reports SIGKILL and SIGTERM with these exit codes.
	const killed, terminated = 137, 143
	v := e.Verdict
	t.HadEmulatedCommand = t.HadEmulatedCommand || !e.Main
	switch owner, cause := ending.OfVerdict(v); {
	case cause == ending.Timeout, owner == ending.Task && v.GetExitCode() == ending.TimeoutExitCode:
		t.Status.EmulatedTimeouts++
	case owner == ending.Cluster, owner == ending.Limit:
		return nil
	case e.Main && t.HadEmulatedCommand: // such a main process usually only waits, and is always killed
		return nil
	case owner == ending.Caller, v.GetSignal() == "SIGKILL", v.GetSignal() == "SIGTERM", v.GetExitCode() == killed, v.GetExitCode() == terminated:
		t.Status.EmulatedKills++
	default:
		return nil
	}
	if !t.Deleting {
		t.do(Save)
	}
	return nil
}
