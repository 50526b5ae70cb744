package slurm

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"skerry.internal/internal/format/slurm"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Reasons for a pilot's end, besides those of package slurm.
const (
	reasonIdle        = "IDLE"
	reasonNotNeeded   = "NOT_NEEDED"
	reasonOutdated    = "OUTDATED"
	reasonSubmitLost  = "SUBMIT_LOST"
	reasonStateDir    = "STATE_DIR_FAILED"
	reasonStartFailed = "START_FAILED"
	reasonFailed      = "PILOT_FAILED"
	reasonJobLost     = "JOB_LOST"
	reasonUnreachable = "UNREACHABLE"
)

// handoverGrace is the time that a leaving pilot gets after Slurm has lost track of it.
// It may still run, as when only slurmd failed.
const handoverGrace = time.Minute

// patience is how long a pilot may stay in a state that should pass.
type patience struct {
	// submit is for a job to appear, and start for a running job's runner to connect.
	submit, start time.Duration
}

// exitOf ends a pilot that has exited while the others of its job run.
func exitOf(p *skerryv1.Pilot, job slurm.Job) *skerryv1.EndPilotRequest {
	why := &skerryv1.PoolProblem{Reason: reasonFailed, Message: "it exited in job " + job.ID}
	if p.State == skerryv1.PilotPending {
		why.Reason = reasonStartFailed
	}
	return &skerryv1.EndPilotRequest{Pilot: p.Name, Gone: true, Reason: why}
}

// fate compares a pilot with its job, whose ID is empty if Slurm has none. Both have had
// their states for the time unchanged. It returns nil unless the pilot must end.
func (w patience) fate(p *skerryv1.Pilot, job slurm.Job, unchanged time.Duration) *skerryv1.EndPilotRequest {
	end := func(reason, format string, args ...any) *skerryv1.EndPilotRequest {
		// A runner that is still connected can hand its data over.
		return &skerryv1.EndPilotRequest{Pilot: p.Name, Gone: p.State != skerryv1.PilotUp,
			Reason: &skerryv1.PoolProblem{Reason: reason, Message: fmt.Sprintf(format, args...)}}
	}
	pending, missing := p.State == skerryv1.PilotPending, job.ID == ""
	switch {
	case p.State == skerryv1.PilotLeaving && (missing || job.State == "NODE_FAIL") && unchanged < handoverGrace:
	case job.Ended() && pending:
		return end(cmp.Or(job.EndReason(), reasonStartFailed), "job %s ended as %s before its runner connected", job.ID, job.State)
	case job.Ended():
		return end(cmp.Or(job.EndReason(), reasonFailed), "job %s ended as %s", job.ID, job.State)
	case missing && p.State == skerryv1.PilotUp:
	case missing && pending && p.Job.GetId() == "":
		if unchanged >= w.submit {
			return end(reasonSubmitLost, "its job did not appear within %v", w.submit)
		}
	case missing:
		return end(reasonJobLost, "Slurm no longer lists its job")
	case job.Queued() && p.State == skerryv1.PilotUp && unchanged == 0: // it may have started since squeue ran
	case job.Queued() && !pending:
		return end(slurm.Requeued, "job %s was requeued, and a pilot cannot start twice", job.ID)
	case unchanged < w.start:
	case pending && job.State == "RUNNING":
		return end(reasonStartFailed, "job %s ran for %v, but its runner did not connect", job.ID, w.start)
	case p.State == skerryv1.PilotDown && job.State != "SUSPENDED":
		return end(reasonUnreachable, "job %s is %s, but its runner was unreachable for %v", job.ID, strings.ToLower(job.State), w.start)
	}
	return nil
}
