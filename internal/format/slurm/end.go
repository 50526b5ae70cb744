package slurm

import (
	"bytes"

	"skerry.internal/internal/base/lazyre"
	"skerry.internal/internal/format/batch"
)

// EndReason returns why Slurm ended the job, or "" if its script exited.
func (j Job) EndReason() string {
	return map[string]string{"BOOT_FAIL": batch.NodeFailure, "CANCELLED": batch.Cancelled, "DEADLINE": batch.TimeLimit, "NODE_FAIL": batch.NodeFailure,
		"OUT_OF_MEMORY": batch.OutOfMemory, "PREEMPTED": batch.Preempted, "TIMEOUT": batch.TimeLimit}[j.State]
}

// JobLogVariable gives the pilots of a job with several nodes the path of its standard error.
const JobLogVariable = "SKERRY_JOB_LOG"

var cancelledLine = lazyre.New(`\*\*\* .* CANCELLED AT .* \*\*\*`)

// KillReason returns why a job got SIGTERM, given the end of its standard error, or "" if that has no cause.
// slurmstepd writes the cause there first, while squeue shows only COMPLETING.
func KillReason(stderr []byte) string {
	for cause, reason := range map[string]string{"PREEMPTION": batch.Preempted, "TIME LIMIT": batch.TimeLimit, "NODE FAILURE": batch.NodeFailure, "JOB REQUEUE": batch.Requeued} {
		if bytes.Contains(stderr, []byte(" DUE TO "+cause)) {
			return reason
		}
	}
	if cancelledLine.MatchString(string(stderr)) {
		return batch.Cancelled
	}
	return ""
}
