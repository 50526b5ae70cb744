//go:build long

package slurm

import (
	"strings"
	"testing"
	"time"

	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// short is a pool whose pilots cancel their commands after 90 seconds.
const short = "time_limit: 2, handover: 30s, idle_timeout: 1h"

// outlives waits until a time after the pilot's original cutoff, and expects that its execution still runs.
func (s *site) outlives(pilot *skerryv1.Pilot, execution string) {
	s.t.Helper()
	waittest.Until(s.t, "the original cutoff", func() bool { return time.Until(pilot.Expires.AsTime()) < 20*time.Second })
	now := s.untilPool("a later end", func(p *skerryv1.Pool) bool {
		return len(p.Ended) > 0 || p.Pilots[0].State == skerryv1.PilotUp && p.Pilots[0].Expires.AsTime().Sub(pilot.Expires.AsTime()) > time.Minute
	})
	if len(now.Ended) > 0 {
		s.t.Fatalf("the pilot has ended: %v", now.Ended[0])
	}
	s.want("ann sh --concurrent --wait 4m 'cat second'", "partial")
	s.execution(execution, skerryv1.StateRunning)
}

func TestSlurmFaultLimitChanges(t *testing.T) {
	t.Parallel()
	for _, limit := range []string{"20", "UNLIMITED"} {
		t.Run(limit, func(t *testing.T) {
			t.Parallel()
			s, pilot, execution := busySite(t, "", short)
			s.root("scontrol update job=" + pilot.Job.Id + " TimeLimit=" + limit)
			s.outlives(pilot, execution)

			// The pilot must notice an earlier end too.
			s.root("scontrol update job=" + pilot.Job.Id + " EndTime=now+45")
			s.ended(pilot.Name, "TIME_LIMIT")
			s.empty()
			s.wantVerdict(execution, "ALLOCATION_ENDED", "TIME_LIMIT")
			s.want("ann file cat second", "partial")
		})
	}
}

func TestSlurmFaultWarningWithoutSqueue(t *testing.T) {
	t.Parallel()
	s, pilot, execution := busySite(t, "", lasting+", handover: 6m, setup: 'PATH=$HOME/broken:$PATH'")
	s.write(s.home+"/broken/squeue", "#!/bin/sh\nexit 1")
	s.root("scontrol update job=" + pilot.Job.Id + " TimeLimit=6")
	s.ended(pilot.Name, "TIME_LIMIT")
	s.empty()
	s.wantVerdict(execution, "ALLOCATION_ENDED", "TIME_LIMIT")
	s.want("grep -c 'cannot ask Slurm' pools.state/work/"+pilot.Name+".log; ann file cat second", "1\npartial")
}

func TestSlurmFaultSuspension(t *testing.T) {
	t.Parallel()
	s, pilot, execution := busySite(t, "ProctrackType=proctrack/linuxproc", short)
	s.root("scontrol suspend " + pilot.Job.Id)
	// A coordinator gives up on an unwatched pilot two minutes after its end.
	waittest.Until(s.t, "the original end", func() bool { return time.Since(pilot.Expires.AsTime()) > 0 })
	waittest.Until(s.t, "the coordinator's patience", func() bool { return time.Since(pilot.Expires.AsTime()) > 130*time.Second })
	s.root("scontrol resume " + pilot.Job.Id)
	s.outlives(pilot, execution)
}

func TestSlurmFaultGraceTime(t *testing.T) {
	t.Parallel()
	for name, conf := range map[string]string{"silent": "", "with a signal": "SlurmctldParameters=preempt_send_user_signal"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, pilot, execution := busySite(t, conf, lasting+", handover: 20s")
			s.root("scontrol update partition=main GraceTime=60")
			s.run("sbatch --partition=urgent --cpus-per-task=4 --output=/dev/null --wrap=true")
			s.ended(pilot.Name, "PREEMPTED")
			s.run("skerry slurm status | grep 'Slurm preempted the job'") // it did not wait for SIGTERM
			s.empty()
			s.wantVerdict(execution, "ALLOCATION_ENDED", "PREEMPTED")
			s.want("ann file cat second", "partial")
		})
	}
}

func TestSlurmFaultRequeue(t *testing.T) {
	t.Parallel()
	s, pilot, execution := busySite(t, "", lasting)
	s.root("scontrol update job=" + pilot.Job.Id + " Requeue=1; scontrol requeuehold " + pilot.Job.Id)
	s.ended(pilot.Name, "REQUEUED")
	s.empty()
	s.wantVerdict(execution, "ALLOCATION_ENDED", "REQUEUED")
	s.want("ann sh --wait 4m 'cat second'", "partial")
}

func TestSlurmFaultNoHandover(t *testing.T) {
	t.Parallel()
	s, pilot, _ := busySite(t, "", lasting+", handover: 1s")
	s.killStore()
	s.run("scancel " + pilot.Job.Id)
	waittest.Until(s.t, "the pilot's exit", func() bool { return len(s.jobProcesses()) == 0 })
	rescue := "cat $(sed -n 's/.*not handed over.* directory=//p' pools.state/work/" + pilot.Name + ".log)/*/tree/second"
	s.want(rescue, "partial")

	s.startStore()
	s.want("ann sh --wait 4m 'echo next'", "next")
	s.await("grep 'an earlier pilot left workspaces' pools.state/work/*.log")
	s.want(rescue, "partial")
}

func TestSlurmFaultBlockedJobs(t *testing.T) {
	t.Parallel()
	s := newSite(t, "")
	s.root("scontrol update partition=main MaxTime=30")
	blocker := s.occupy("--cpus-per-task=4 --time=30")
	s.configure("time_limit: 2h")
	s.provision()
	execution := s.run("ann sh --background true")
	first := s.problem("JOB_BLOCKED").Pilots[0]
	for _, view := range []string{s.run("skerry slurm status"), s.run("ann exec status " + execution), s.consolePage("pools")} {
		if !strings.Contains(view, "JOB_BLOCKED") || !strings.Contains(view, "cannot start (Partition") || !strings.Contains(view, "time_limit") {
			t.Errorf("the problem is missing from:\n%s", view)
		}
	}
	for range 3 {
		s.refused("ann env create --background --name science --language python", "JOB_BLOCKED")
	}
	s.want("skerry audit export | grep CreateEnvironment | grep -c WAITING_FOR_PILOT", "1")
	restart := func(keys string) {
		s.killProvisioner()
		s.configure(keys)
		s.provision()
	}
	waiting := func() *skerryv1.Pilot {
		return s.untilPool("a job that only waits", func(p *skerryv1.Pool) bool {
			return p.Problem == nil && len(p.Pilots) == 1 && p.Pilots[0].Job.GetState() == "PENDING"
		}).Pilots[0]
	}
	restart("time_limit: 20m")
	s.ended(first.Name, "OUTDATED")
	second := waiting()

	restart("time_limit: 20m, max: 2, idle_timeout: 1h") // the job is the same
	for _, c := range [][3]string{
		{"hold " + second.Job.Id, "JOB_HELD", "release " + second.Job.Id},
		{"update partition=main State=DOWN", "PARTITION_DOWN", "update partition=main State=UP"},
	} {
		s.root("scontrol " + c[0])
		s.problem(c[1])
		s.root("scontrol " + c[2])
		if now := waiting(); now.Name != second.Name {
			t.Fatalf("%s has replaced %s", now.Name, second.Name)
		}
	}
	s.run("scancel " + blocker)
	s.served(execution, "2")
}

func TestSlurmFaultReleasedJobIsNoProblem(t *testing.T) {
	t.Parallel()
	s := newSite(t, "")
	s.configure(lasting + ", min: 1, sbatch_options: [--hold]")
	s.run("sed -i 's/interval: .*/interval: 20s/' pools.yaml")
	s.provision()
	s.run("scontrol release " + s.problem("JOB_HELD").Pilots[0].Job.Id)
	pool := s.untilPool("the pilot", func(p *skerryv1.Pool) bool { return p.Pilots[0].State == skerryv1.PilotUp })
	if job := pool.Pilots[0].Job; pool.Problem != nil || job.State == "PENDING" || job.Reason != "" {
		t.Errorf("the pilot is up in %v", pool)
	}
}

func (s *site) consolePage(name string) string {
	return s.run("curl --silent --fail --location --cacert head/tls/identity.pem --cookie '' --data token=" + s.api.Token + " --data next=/ui/" + name + " " + s.api.Endpoint + "/ui/login")
}

func TestSlurmFaultJobTooShort(t *testing.T) {
	t.Parallel()
	s := newSite(t, "")
	blocker := s.occupy("--cpus-per-task=4")
	s.configure(lasting + ", min: 1")
	s.provision()
	job := s.untilPool("a job", func(p *skerryv1.Pool) bool { return len(p.Pilots) == 1 && p.Pilots[0].Job != nil }).Pilots[0].Job
	s.run("scontrol update job=" + job.Id + " TimeLimit=4; scancel " + blocker)
	end := s.untilPool("its end", func(p *skerryv1.Pool) bool { return len(p.Ended) > 0 }).Ended[0].End
	if end.Reason != "START_FAILED" || !strings.Contains(end.Message, "the handover takes 5m0s") {
		t.Errorf("it ended with %v", end)
	}
}
