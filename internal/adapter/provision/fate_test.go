package provision

import (
	"fmt"
	"testing"
	"time"

	"skerry.internal/internal/format/batch"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestFate(t *testing.T) {
	w := patience{submit: 2 * time.Minute, start: 10 * time.Minute}
	jobs := map[string]Job{"PENDING": {Phase: Queued}, "CONFIGURING": {Phase: Preparing}, "RUNNING": {Phase: Running}, "SUSPENDED": {Phase: Suspended},
		"COMPLETING": {Phase: Ending}, "EVICTING": {Phase: Ending, End: batch.Preempted}, "FAILED": {Phase: Ended}, "NODE_FAIL": {Phase: Ended, End: batch.NodeFailure},
		"OUT_OF_MEMORY": {Phase: Ended, End: batch.OutOfMemory}, "PREEMPTED": {Phase: Ended, End: batch.Preempted}}
	for _, c := range []struct {
		pilot, knownID, job string
		minutes             time.Duration
		want                string
	}{
		{"pending", "", "", 1, ""},
		{"pending", "", "", 2, "SUBMIT_LOST gone=true"},
		{"pending", "7", "", 0, "JOB_LOST gone=true"},
		{"pending", "7", "PENDING", 9999, ""},
		{"pending", "7", "CONFIGURING", 20, ""},
		{"pending", "7", "RUNNING", 9, ""},
		{"pending", "7", "RUNNING", 10, "START_FAILED gone=true"},
		{"pending", "7", "FAILED", 0, "START_FAILED gone=true"},
		{"up", "7", "", 9999, ""},
		{"up", "7", "PENDING", 0, ""},
		{"up", "7", "PENDING", 1, "REQUEUED gone=false"},
		{"up", "7", "NODE_FAIL", 0, "NODE_FAILURE gone=false"},
		{"down", "7", "RUNNING", 9, ""},
		{"down", "7", "RUNNING", 10, "UNREACHABLE gone=true"},
		{"down", "7", "SUSPENDED", 9999, ""},
		{"down", "7", "PENDING", 0, "REQUEUED gone=true"},
		{"down", "7", "OUT_OF_MEMORY", 0, "OUT_OF_MEMORY gone=true"},
		{"down", "7", "FAILED", 0, "PILOT_FAILED gone=true"},
		{"up", "7", "COMPLETING", 0, ""},
		{"up", "7", "EVICTING", 0, "PREEMPTED gone=false"},
		{"down", "7", "EVICTING", 0, "PREEMPTED gone=false"},
		{"leaving", "7", "EVICTING", 20, ""},
		{"leaving", "7", "COMPLETING", 20, ""},
		{"leaving", "7", "NODE_FAIL", 0, ""},
		{"leaving", "7", "NODE_FAIL", 1, "NODE_FAILURE gone=true"},
		{"leaving", "7", "PREEMPTED", 0, "PREEMPTED gone=true"},
	} {
		job, got := jobs[c.job], ""
		if c.job != "" {
			job.ID = "7"
		}
		if end := w.fate(&skerryv1.Pilot{State: c.pilot, Job: &skerryv1.PilotJob{Id: c.knownID}}, job, c.minutes*time.Minute); end != nil {
			got = fmt.Sprint(end.Reason.Reason, " gone=", end.Gone)
		}
		if got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
