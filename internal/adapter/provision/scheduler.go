package provision

import (
	"context"
	"errors"

	"skerry.internal/internal/format/batch"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Scheduler is a batch system. An error should be a *batch.Error, which has a reason.
type Scheduler interface {
	// Submit queues one job for the pilots, with the name of the first, and returns its id.
	Submit(ctx context.Context, pool string, pilots []Pilot) (string, error)
	// Jobs includes those that ended recently.
	Jobs(ctx context.Context) ([]Job, error)
	Cancel(ctx context.Context, id string) error
}

// Records has what is known of jobs besides their states.
type Records interface {
	// Outdated reports whether the pilots' job was submitted with another configuration.
	Outdated(pool string, pilots []string) bool
	// Exited reports whether a pilot has exited while the others of its job run.
	Exited(pool, pilot string) bool
	// LogTail returns the last few KiB of a pilot's log, or "".
	LogTail(ctx context.Context, pool, pilot string) string
	// Prune deletes old records, except those of the pilots in use.
	Prune(pool string, inUse func(pilot string) bool)
}

// Site is where pilots run.
type Site interface {
	Scheduler
	Records
}

// Pilot is one that the coordinator has recorded.
type Pilot struct {
	Name, JoinToken string
	// Avoid has the Job.Node of recent failed starts, in a job's first pilot. A scheduler may prefer other nodes.
	Avoid []string
}

// Phase is what a job's state means for its pilots.
type Phase int

// The phases of a job.
const (
	// Missing means that the scheduler does not list it.
	Missing Phase = iota
	Queued
	// Preparing means that its node is not ready, which can take any time.
	Preparing
	Running
	Suspended
	// Ending means that it was told to stop, and may still have processes.
	Ending
	Ended
)

// Job is a scheduler's view of one job.
type Job struct {
	ID, Name string
	// Pool is empty unless this provisioner submitted the job.
	Pool  string
	Phase Phase
	// State is the scheduler's word, such as PENDING, and Reason explains it.
	State, Reason string
	Node          string
	// End is why the scheduler ends or has ended it, such as batch.Preempted. It is empty if that is unknown, or if the pilot exited.
	End string
	// Detail is added to the message about its pilot's end.
	Detail string
	// Obstacle is why waiting will not start it, or nil.
	Obstacle *batch.Error
}

// active reports whether the job waits or can have processes.
func (j Job) active() bool { return j.Phase != Missing && j.Phase != Ended }

func problemOf(err error) *skerryv1.PoolProblem {
	if e, ok := errors.AsType[*batch.Error](err); ok {
		return &skerryv1.PoolProblem{Reason: e.Reason, Message: e.Message}
	}
	return &skerryv1.PoolProblem{Reason: batch.SchedulerError, Message: err.Error()}
}
