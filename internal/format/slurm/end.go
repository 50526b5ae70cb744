package slurm

import "bytes"

// Reasons for the end of a job.
const (
	Cancelled   = "CANCELLED"
	NodeFailure = "NODE_FAILURE"
	OutOfMemory = "OUT_OF_MEMORY"
	Preempted   = "PREEMPTED"
	Requeued    = "REQUEUED"
	TimeLimit   = "TIME_LIMIT"
)

// EndReason returns why Slurm ended the job, or "" if its script exited.
func (j Job) EndReason() string {
	return map[string]string{"BOOT_FAIL": NodeFailure, "CANCELLED": Cancelled, "DEADLINE": TimeLimit, "NODE_FAIL": NodeFailure,
		"OUT_OF_MEMORY": OutOfMemory, "PREEMPTED": Preempted, "TIMEOUT": TimeLimit}[j.State]
}

// JobLogVariable gives the pilots of a job with several nodes the path of its standard error.
const JobLogVariable = "SKERRY_JOB_LOG"

// KillReason returns why a job got SIGTERM, given the end of its standard error.
// slurmstepd writes the cause there first, while squeue shows only COMPLETING.
func KillReason(stderr []byte) string {
	for cause, reason := range map[string]string{"PREEMPTION": Preempted, "TIME LIMIT": TimeLimit, "NODE FAILURE": NodeFailure, "JOB REQUEUE": Requeued} {
		if bytes.Contains(stderr, []byte(" DUE TO "+cause)) {
			return reason
		}
	}
	return Cancelled
}
