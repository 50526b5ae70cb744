package skerryv1

import "strings"

// States of a job, by that of its execution.
var jobStates = map[string]string{
	StateQueued: StateQueued, StateRunning: StateRunning, StateCompleted: JobSucceeded,
	StateFailed: StateFailed, StateCancelled: StateCancelled, StateUnknown: JobInterrupted,
}

// JobOf presents an execution of a workload as a job.
func JobOf(e *Execution) *Job {
	return &Job{Id: "job_" + strings.TrimPrefix(e.GetId(), "ex_"), WorkloadId: e.GetWorkload().GetWorkloadId(), ConfigPath: e.GetWorkload().GetConfigPath(),
		State: jobStates[e.GetState()], Execution: e}
}
