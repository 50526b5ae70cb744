package runnerd

import (
	"strconv"
	"time"

	"skerry.internal/config"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/internal/cluster/allocation"
)

// Pilot configures a runner that a pool starts as a batch job; see docs/operate/pools.md.
type Pilot struct {
	// End of the allocation, as an RFC 3339 time or in seconds since 1970. Empty means no limit.
	Expires string `yaml:"expires"`
	// Time reserved for the handover. This long before the allocation ends, the pilot cancels its executions and leaves.
	Handover config.Duration `yaml:"handover"`
}

// Allocation describes the batch job that a pilot runs in.
type Allocation struct {
	// Expires is when the job ends. Zero keeps the known time.
	Expires time.Time
	// Reason, such as "PREEMPTED", makes the pilot leave. The first one counts.
	Reason, Message string
	// Signalled says that the scheduler may be terminating all of the job's processes. If the allocation
	// ends within seconds, every command that ends from now on counts as cut off.
	Signalled bool
}

// SetAllocation changes the end of a pilot's allocation or, with a Reason, starts its
// handover. It does not block. Executions continue until pilot.handover before the
// end, so a near end cancels them immediately. Run returns nil once the data is on a
// storage runner, and an error if the allocation ends first. The context of Run must
// stay open until then.
func (d *Daemon) SetAllocation(a Allocation) {
	if a.Signalled {
		d.exec.Engine.Runtime.Executions.Signalled()
	}
	d.allocation.Set(a.Expires, a.Reason, a.Message)
}

// cutOff leaves the executions half of the remaining time, and the handover the rest.
func cutOff(engine *execution.Engine, job *allocation.Clock) func(*skerryv1.PoolProblem) {
	return func(why *skerryv1.PoolProblem) {
		engine.CutOff(why)
		now, _ := job.Status()
		engine.LimitGrace(time.Until(now.GetExpires().AsTime()) / 2)
	}
}

// expires returns the zero time for no limit.
func (p Pilot) expires() (time.Time, error) {
	if p.Expires == "" {
		return time.Time{}, nil
	}
	if seconds, err := strconv.ParseUint(p.Expires, 10, 36); err == nil {
		return time.Unix(int64(seconds), 0), nil
	}
	t, err := time.Parse(time.RFC3339, p.Expires)
	if err != nil {
		return t, &config.FieldError{Field: "pilot.expires", Problem: "is not a time", Remedy: "write for example 2030-01-31T18:00:00Z, or seconds since 1970"}
	}
	return t, nil
}
