package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/cmd/skerry/internal/personal"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestStatusSaysWhatItKnowsOfJobs(t *testing.T) {
	const why = "0/3 nodes are available: 3 Insufficient memory."
	onSlurm := func(pid int, q personal.Queue) func(*statusReport) {
		return func(s *statusReport) { s.Processes = []personal.Process{{Name: "provisioner", PID: pid, Queue: &q}} }
	}
	job := func(state string) personal.Queue {
		return personal.Queue{Jobs: []personal.QueuedJob{{ID: "7", State: state}}}
	}
	for name, c := range map[string]struct {
		change    func(*statusReport)
		want, not string
	}{
		"pending":            {func(*statusReport) {}, why, "was"},
		"silent provisioner": {func(s *statusReport) { s.now = s.now.Add(time.Minute) }, "7 was PENDING", "Slurm"},
		"scheduler down":     {func(s *statusReport) { s.pools[0].Problem = &skerryv1.PoolProblem{Reason: "SCHEDULER_DOWN"} }, "7 was PENDING", "Slurm"},
		"full disk":          {func(s *statusReport) { s.runners = []*skerryv1.Runner{{Name: "a", LaunchProblem: "no space"}} }, "Runner a: no space", "was"},
		"squeue agrees":      {onSlurm(1, job("PENDING")), "7 PENDING", "[7 PENDING"},
		"squeue is ahead":    {onSlurm(1, job("RUNNING")), "[7 RUNNING", "charged"},
		"killed provisioner": {onSlurm(0, job("RUNNING")), "charged", "7 PENDING"},
		"cancelled job":      {onSlurm(0, personal.Queue{}), "no running or queued job", "charged"},
		"squeue fails":       {onSlurm(0, personal.Queue{Problem: "no munge"}), "unknown: no munge", "no running or queued job"},
	} {
		t.Run(name, func(t *testing.T) {
			pilot := &skerryv1.Pilot{Job: &skerryv1.PilotJob{Id: "7", State: "PENDING", Reason: why}}
			s := &statusReport{now: time.Now(), pools: []*skerryv1.Pool{{ProvisionerSeen: timestamppb.Now(), Pilots: []*skerryv1.Pilot{pilot}}}}
			c.change(s)
			s.Problems = s.problems()
			got := fmt.Sprint(pilotRows(s.datedPools()), s.queueRows(), s.notes())
			if !strings.Contains(got, c.want) || strings.Contains(got, c.not) {
				t.Errorf("want %q without %q in: %s", c.want, c.not, got)
			}
		})
	}
}
