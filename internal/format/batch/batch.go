// Package batch has the words that all schedulers of pilots share.
package batch

import "time"

// Reasons for the end of a job.
const (
	Cancelled   = "CANCELLED"
	NodeFailure = "NODE_FAILURE"
	OutOfMemory = "OUT_OF_MEMORY"
	Preempted   = "PREEMPTED"
	Requeued    = "REQUEUED"
	TimeLimit   = "TIME_LIMIT"
	// Terminated means that the pilot got SIGTERM, and nobody reported why.
	Terminated = "TERMINATED"
)

// Reasons for a failed request, and for a job that cannot start.
const (
	InvalidResources = "INVALID_RESOURCES"
	PolicyLimit      = "POLICY_LIMIT"
	SchedulerDown    = "SCHEDULER_DOWN"
	SchedulerTimeout = "SCHEDULER_TIMEOUT"
	SchedulerError   = "SCHEDULER_ERROR"
	JobBlocked       = "JOB_BLOCKED"
)

// Error is a scheduler's failure or refusal.
type Error struct {
	Reason, Message string
	// Uncertain means that the request may have taken effect.
	Uncertain bool
}

// Error implements error.
func (e *Error) Error() string { return e.Message }

// SandboxMemory returns the part of a job's memory that a pilot offers. The rest is for its daemon.
func SandboxMemory(job int64) int64 { return job - min(max(job/20, 256<<20), 16<<30, job/2) }

// ReasonWait is how long a pilot in a pod waits after SIGTERM for its provisioner to report the reason.
const ReasonWait = 5 * time.Second
