package slurm

import (
	"strings"
	"testing"
	"time"

	"skerry.internal/internal/adapter/provision"
	"skerry.internal/internal/format/batch"
	"skerry.internal/internal/format/slurm"
)

func TestPhaseOfSlurmsStates(t *testing.T) {
	for state, want := range map[string]provision.Job{
		"PENDING": {Phase: provision.Queued}, "CONFIGURING": {Phase: provision.Preparing}, "RUNNING": {Phase: provision.Running},
		"SUSPENDED": {Phase: provision.Suspended}, "COMPLETING": {Phase: provision.Ending}, "FAILED": {Phase: provision.Ended},
		"NODE_FAIL": {Phase: provision.Ended, End: batch.NodeFailure}, "OUT_OF_MEMORY": {Phase: provision.Ended, End: batch.OutOfMemory},
		"PREEMPTED": {Phase: provision.Ended, End: batch.Preempted},
	} {
		if got := new(site).describe(slurm.Job{State: state}); got.Phase != want.Phase || got.End != want.End {
			t.Errorf("%s: %+v", state, got)
		}
	}
}

func TestBlockedJobNamesTheTimeLimit(t *testing.T) {
	s := &site{cfg: &Config{Pools: map[string]*Pool{"a": {TimeLimit: timeLimit(2 * time.Hour)}}}, submitted: map[string]map[string]bool{"a": {"p": true}}}
	for _, reason := range []string{"PartitionTimeLimit", "PartitionConfig"} {
		got := s.describe(slurm.Job{ID: "7", Name: "p", State: "PENDING", Reason: reason}).Obstacle
		if !strings.Contains(got.Message, "the pool's time_limit (2h") {
			t.Errorf("%s: %v", reason, got)
		}
	}
}
