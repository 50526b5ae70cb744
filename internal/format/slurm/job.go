package slurm

import (
	"slices"
	"strings"

	"skerry.internal/internal/base/lazyre"
	"skerry.internal/internal/format/batch"
)

// Job is a row of squeue.
type Job struct {
	ID, Name string
	// State is a word such as PENDING, and Reason explains it, as in Resources.
	State, Reason string
	Node          string
}

// Ended reports whether the job is in a final state. A COMPLETING job still has processes.
func (j Job) Ended() bool {
	return slices.Contains([]string{"BOOT_FAIL", "CANCELLED", "COMPLETED", "DEADLINE", "FAILED", "NODE_FAIL", "OUT_OF_MEMORY", "PREEMPTED", "TIMEOUT"}, j.State)
}

// Queued reports whether the job waits for an allocation.
func (j Job) Queued() bool {
	return j.State == "PENDING" || j.State == "RESV_DEL_HOLD" || j.State == "SPECIAL_EXIT" || strings.HasPrefix(j.State, "REQUEUE")
}

// jobFormat has no widths, so nothing is cut.
const jobFormat = "%i|%T|%N|%j|%r"

var jobRow = lazyre.New(`^(\d[^|\s]*)\|([A-Z_]+)\|([^|]*)\|([^|]*)\|(.*)$`)

// parseJobs skips lines that are not rows, because the names of other jobs can have line
// breaks. Output without any row is an error, or all jobs would seem to have vanished.
func parseJobs(out string) ([]Job, error) {
	var jobs []Job
	understood := strings.TrimSpace(out) == ""
	for line := range strings.Lines(out) {
		m := jobRow.FindStringSubmatch(strings.ToValidUTF8(strings.TrimSpace(line), ""))
		understood = understood || m != nil
		if m == nil || m[2] == "REVOKED" { // a federation runs it on another cluster, which has its own row
			continue
		}
		job := Job{ID: m[1], State: m[2], Node: m[3], Name: m[4]}
		if m[5] != "None" {
			job.Reason = summary(m[5])
		}
		jobs = append(jobs, job)
	}
	if !understood {
		return nil, &batch.Error{Reason: batch.SchedulerError, Message: "squeue printed an unknown format: " + summary(out)}
	}
	return jobs, nil
}
