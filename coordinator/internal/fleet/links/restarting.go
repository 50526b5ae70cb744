package links

import (
	"time"

	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// restartTime is how long a drain waits for a runner that has gone down.
const restartTime = time.Minute

// MayBeRestarting reports whether a runner has gone down during a drain, and only a short time ago.
func MayBeRestarting(r *raftlogv1.Runner, drain *raftlogv1.Drain, now time.Time) bool {
	since := r.GetChanged().AsTime()
	return r.GetState() == skerryv1.RunnerDown && since.After(drain.GetStarted().AsTime()) && now.Sub(since) < restartTime
}
