package cli

import (
	"time"

	"skerry.internal/internal/base/lazyre"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// maxPilotWait is a pool's default start_timeout. It keeps a long batch queue from blocking a script.
const maxPilotWait = 10 * time.Minute

// pilotComing matches the WaitingFor of a pool that starts a pilot, but not of one that is full or has a problem.
var pilotComing = lazyre.New(`^a pilot$|^pilot |pool [^ :]+: (one was requested|job \S+ is )`)

// waitRounds calls wait with the deadline. Unless --wait is set, a round that began while a pilot was
// starting is followed by another, so that the command gets its time on the pilot.
func (f *runFlags) waitRounds(e *skerryv1.Execution, deadline time.Time, wait func(*skerryv1.Execution, time.Time) (*skerryv1.Execution, error)) (*skerryv1.Execution, error) {
	limit := time.Now().Add(maxPilotWait)
	for {
		forPilot := e.State == skerryv1.StateQueued && pilotComing.MatchString(e.WaitingFor)
		again := forPilot && !f.set.Changed("wait") && time.Now().Before(limit)
		var err error
		e, err = wait(e, deadline)
		if err != nil || !again || skerryv1.Terminal(e.State) {
			return e, err
		}
		deadline = time.Now().Add(f.wait)
	}
}
