package slurm

import (
	"context"
	"strconv"
	"time"

	"skerry.internal/internal/base/lazyre"
	"skerry.internal/internal/format/batch"
)

// Term is how long a job may still run, in Slurm's current view.
type Term struct {
	End time.Time
	// Preempted means that End is the end of a grace time.
	Preempted bool
	// Ending means that Slurm is killing the job. Its SIGTERM brings the cause.
	Ending bool
}

// termFormat has no widths. Its times are in seconds since 1970; see timeFormat.
const termFormat = "State:|,TimeLeft:|,EndTime:|,PreemptTime:|"

var termRow = lazyre.New(`(?m)^([A-Z_]+)\|([^|\n]+)\|(\d{1,11}|NONE)\|(\d*)[^|\n]*\|`)

// Term asks for the term of a job that has started.
func (c Client) Term(ctx context.Context, job int) (Term, error) {
	out, err := c.run(ctx, "squeue", c.onlyJob(job), "--states=all", "--noheader", "--Format="+termFormat)
	if err != nil {
		return Term{}, err
	}
	return parseTerm(out, time.Now())
}

// onlyJob selects a job. One task of an array has the array's own id, which would select all tasks.
func (c Client) onlyJob(job int) string {
	id := strconv.Itoa(job)
	if task := c.getenv("SLURM_ARRAY_TASK_ID"); task != "" && c.getenv("SLURM_ARRAY_JOB_ID") == id {
		id += "_" + task
	}
	return "--jobs=" + id
}

func parseTerm(out string, now time.Time) (Term, error) {
	const day = 24 * time.Hour
	m := termRow.FindStringSubmatch(out)
	if m == nil || (Job{State: m[1]}).Queued() {
		return Term{}, &batch.Error{Reason: batch.SchedulerError, Message: "squeue printed no end of the job: " + summary(out)}
	}
	state, end := m[1], m[3]
	t := Term{Preempted: state == "PREEMPTED" || m[4] != "", Ending: state == "COMPLETING" || Job{State: state}.Ended()}
	seconds, _ := strconv.ParseInt(end, 10, 64)
	switch left, err := ParseTime(m[2]); {
	case end == "NONE" && t.Preempted: // squeue hides the end of a job without a limit
		t.End = now
	case end == "NONE": // Slurm itself plans with a year
		t.End = now.Add(365 * day).Truncate(day)
	case state == "SUSPENDED" && !t.Preempted && err == nil: // its end moves only when it resumes
		t.End = now.Add(left)
	case state == "RUNNING" && seconds < now.Unix(): // OverTimeLimit lets it continue
		t.End = now
	default:
		t.End = time.Unix(seconds, 0)
	}
	return t, nil
}
