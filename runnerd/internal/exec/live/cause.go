package live

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/sys/unix"

	"skerry.internal/cas"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/internal/linux/ondemand"
	"skerry.internal/internal/linux/outage"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/supervised"
	"skerry.internal/runnerd/internal/host/health"
	"skerry.internal/runnerd/journal"
	"skerry.internal/sandbox"
	"skerry.internal/sandbox/supervisor"
)

// CauseOf returns the cluster's cause for the error of a start, or "" if the request is at fault.
func CauseOf(err error) string {
	var refused *RefusedError
	var policy *sandbox.PolicyError
	var p *problem.Error
	switch {
	case errors.Is(err, unix.ENOSPC), errors.Is(err, unix.EDQUOT), errors.Is(err, journal.ErrFull), errors.Is(err, cas.ErrFailed):
		return ending.HostDisk
	case errors.As(err, &p):
		return causeOfProblem(p)
	case errors.As(err, &refused), errors.As(err, &policy), errors.Is(err, context.Canceled):
		return ""
	}
	return ending.RunnerError
}

func causeOfProblem(p *problem.Error) string {
	switch {
	case p.Reason == problem.UpstreamFailed && p.Retryable:
		return ending.ImageUnavailable
	case p.Reason == problem.StoreFailed && p.Code == connect.CodeDataLoss:
		return ending.ImageDamaged
	case p.Code == connect.CodeDataLoss:
		return ending.FilesLost
	case p.Reason == problem.AllocationEnded:
		return ending.PilotEnded
	case p.Reason == problem.LimitExceeded && (strings.Contains(p.Limit, "runner's disk") || strings.Contains(p.Limit, "runner's store")):
		return ending.HostDisk
	case p.Reason == problem.StoreFailed, p.Reason == problem.Internal:
		return ending.RunnerError
	case p.Reason == problem.Unsupported && p.Unwrap() != nil: // the host's set-up, as opposed to a policy
		return ending.RunnerError
	}
	return ""
}

// The details of ending.ImageDamaged.
const (
	ImageLost       = "files of its image were deleted on the runner, probably by a scratch cleaner"
	ImageWrong      = "its image was loaded on demand, and failed its verification when it was complete"
	EnvironmentLost = "files of its environment were deleted on the runner, probably by a scratch cleaner"
)

// Mounts are the images and environments of executions.
type Mounts interface {
	// Keep prevents the eviction of x's image until its sandbox is released.
	Keep(x *Execution)
	// Lost says which files the host has deleted since x started at a time, or returns "". Call it before that release.
	Lost(ctx context.Context, x *Execution, since time.Time) string
	// Unmarked reports whether x runs in a live instance that no fault has hit.
	Unmarked(x *Execution) bool
	// Reads says what an image that was loaded on demand has cost x's sandbox in a period.
	Reads(x *Execution, from, to time.Time) ondemand.Report
}

// Fault is one of the host's. The zero value is none.
type Fault struct{ Cause, Detail string }

// Mark leaves a verdict that already has a fault.
func (f Fault) Mark(v *skerryv1.Verdict) {
	if owner, _ := ending.OfVerdict(v); f.Cause == "" || owner == ending.Cluster && v.Kind != skerryv1.VerdictLost || v.Owner == ending.Cluster {
		return
	}
	ending.Mark(v, f.Cause)
	v.Detail = strings.Trim(v.Detail+"; "+f.Detail, "; ")
}

// FaultOf examines the host after a command that was launched at a time. startErr is nil if it got a supervisor.
func (r Runtime) FaultOf(x *Execution, exit supervisor.Exit, startErr error, since time.Time) Fault {
	if errors.Is(startErr, supervised.ErrStopped) {
		return Fault{}
	}
	notSetUp := exit.Kind == supervisor.KindStartFailed && exit.Code == nil
	if notSetUp || exit.Kind == supervisor.KindLost {
		_ = r.Disk.Check(r.Open) // TroubleSince has the result
	}
	if trouble := r.diskTrouble(x, since, notSetUp); trouble != "" && !x.Launch.Cleanup {
		return Fault{ending.HostDisk, trouble}
	}
	if r.Mounts != nil && !exit.Started.IsZero() {
		if lost := r.Mounts.Lost(r.Open, x, exit.Started); lost != "" {
			return Fault{ending.ImageDamaged, lost}
		}
	}
	if detail := searchOutages(outage.Find, x, exit); detail != "" {
		return Fault{ending.DaemonDown, detail}
	}
	switch {
	case !notSetUp, x.Plan.Served, errors.Is(startErr, supervisor.ErrNotRunning): // an instance can break its own commands
	case startErr != nil:
		return Fault{Cause: CauseOf(startErr)}
	case exit.Cause == exitcause.NoSupervisor, exit.Cause == exitcause.SetupTimedOut, exit.Cause != exitcause.ChdirFailed && r.HostFails != nil && r.HostFails(r.Open):
		return Fault{Cause: ending.RunnerError}
	}
	return Fault{}
}

// SuspicionsOf returns what else happened on the host while a command ran. It was launched at a time.
func (r Runtime) SuspicionsOf(x *Execution, exit supervisor.Exit, since time.Time) []ending.Suspicion {
	return []ending.Suspicion{
		{Cause: ending.DiskWait, Detail: r.Disk.StallSince(since)},
		{Cause: ending.MemoryKill, Detail: r.Kills.UnknownVictim(exit)},
		{Cause: ending.IdleConnection, Detail: searchOutages(outage.FindIdle, x, exit)},
	}
}

// searchOutages looks in the log of a command's own network. An instance judges its own commands.
func searchOutages(find func(from, to time.Time, dirs ...string) string, x *Execution, exit supervisor.Exit) string {
	h := x.Process.Handle()
	if h == nil || x.Plan.RunsIn != "" || exit.Started.IsZero() {
		return ""
	}
	if join := x.Launch.Attachments.Join; join != "" {
		return find(exit.Started, exit.Ended, filepath.Join(filepath.Dir(h.Dir()), join))
	}
	return find(exit.Started, time.Time{}, h.Dir())
}

// diskTrouble returns what the disk has done to a command, or "". A stall loses no data, so it counts only
// for a command that the runner could not set up.
func (r Runtime) diskTrouble(x *Execution, since time.Time, notSetUp bool) string {
	recently := time.Now().Add(-5 * time.Second)
	trouble := r.Disk.TroubleSince(since)
	if trouble == health.Full && r.Disk.TroubleSince(recently) == "" && r.Mounts != nil && r.Mounts.Unmarked(x) {
		trouble = "" // its instance was idle then
	}
	if trouble == "" && notSetUp {
		return r.Disk.StallSince(recently)
	}
	return trouble
}
