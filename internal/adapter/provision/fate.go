package provision

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"skerry.internal/internal/format/batch"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Reasons for a pilot's end, besides those of package batch.
const (
	reasonIdle        = "IDLE"
	reasonNotNeeded   = "NOT_NEEDED"
	reasonOutdated    = "OUTDATED"
	reasonSubmitLost  = "SUBMIT_LOST"
	reasonStartFailed = "START_FAILED"
	reasonFailed      = "PILOT_FAILED"
	reasonJobLost     = "JOB_LOST"
	reasonUnreachable = "UNREACHABLE"
)

// handoverGrace is the time that a leaving pilot gets after the scheduler has lost track of it.
// It may still run, as when only the scheduler's daemon on its node failed.
const handoverGrace = time.Minute

// patience is how long a pilot may stay in a state that should pass.
type patience struct {
	// submit is for a job to appear, and start for a running job's runner to connect.
	submit, start time.Duration
}

// exitOf ends a pilot that has exited while the others of its job run.
func exitOf(p *skerryv1.Pilot, job Job) *skerryv1.EndPilotRequest {
	why := &skerryv1.PoolProblem{Reason: reasonFailed, Message: "it exited in job " + job.ID}
	if p.State == skerryv1.PilotPending {
		why.Reason = reasonStartFailed
	}
	return &skerryv1.EndPilotRequest{Pilot: p.Name, Gone: true, Reason: why}
}

// fate compares a pilot with its job, which can be missing. Both have had
// their states for the time unchanged. It returns nil unless the pilot must end.
func (w patience) fate(p *skerryv1.Pilot, job Job, unchanged time.Duration) *skerryv1.EndPilotRequest {
	end := func(reason, format string, args ...any) *skerryv1.EndPilotRequest {
		message := fmt.Sprintf(format, args...)
		if job.Detail != "" {
			message += ": " + job.Detail
		}
		// A runner that is still connected can hand its data over.
		return &skerryv1.EndPilotRequest{Pilot: p.Name, Gone: p.State != skerryv1.PilotUp,
			Reason: &skerryv1.PoolProblem{Reason: reason, Message: message}}
	}
	pending, missing := p.State == skerryv1.PilotPending, job.Phase == Missing
	switch {
	case p.State == skerryv1.PilotLeaving && (missing || job.End == batch.NodeFailure) && unchanged < handoverGrace:
	case job.Phase == Ended && pending:
		return end(cmp.Or(job.End, reasonStartFailed), "job %s ended as %s before its runner connected", job.ID, job.State)
	case job.Phase == Ended:
		return end(cmp.Or(job.End, reasonFailed), "job %s ended as %s", job.ID, job.State)
	case job.Phase == Ending && job.End != "" && p.State != skerryv1.PilotLeaving:
		leave := end(job.End, "job %s is ending", job.ID)
		leave.Gone = false // it can connect in time for its handover
		return leave
	case missing && p.State == skerryv1.PilotUp:
	case missing && pending && p.Job.GetId() == "":
		if unchanged >= w.submit {
			return end(reasonSubmitLost, "its job did not appear within %v", w.submit)
		}
	case missing:
		return end(reasonJobLost, "the scheduler no longer lists its job")
	case job.Phase == Queued && p.State == skerryv1.PilotUp && unchanged == 0: // it may have started since squeue ran
	case job.Phase == Queued && !pending:
		return end(batch.Requeued, "job %s was requeued, and a pilot cannot start twice", job.ID)
	case unchanged < w.start:
	case pending && job.Phase == Running:
		return end(reasonStartFailed, "job %s ran for %v, but its runner did not connect", job.ID, w.start)
	case p.State == skerryv1.PilotDown && job.Phase != Suspended:
		return end(reasonUnreachable, "job %s is %s, but its runner was unreachable for %v", job.ID, strings.ToLower(job.State), w.start)
	}
	return nil
}

// lastWords returns the end of a pilot's log as one line, from runnerd's error if it has one.
func lastWords(log string) string {
	text := "\n" + strings.TrimSpace(log)
	start := strings.LastIndex(text, "\nrunnerd: ")
	if start < 0 {
		start = strings.LastIndex(text, "\n")
	}
	text = strings.Join(strings.Fields(text[start:]), " ")
	return strings.ToValidUTF8(text[:min(len(text), 400)], "")
}
