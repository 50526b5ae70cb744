//go:build long

package slurm

import (
	"strings"
	"syscall"
	"testing"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// busyGroup has a job of two nodes. On each, an agent's execution has written a file and runs.
func busyGroup(t *testing.T, slurmConf, keys string) (s *site, first, second *skerryv1.Pilot, executions map[string]string) {
	s, _ = newTwoNodeSite(t, slurmConf)
	s.configure(lasting + ", max_nodes: 2, slots: 1, " + keys)
	s.write(s.home+"/bin/bob", "#!/bin/sh\nSKERRY_TOKEN="+s.run("skerry token create --agent bob")+` exec skerry "$@"`)
	s.run("skerry slurm script --nodes 2 | sbatch")
	s.provision()
	first, second = s.group()
	executions = map[string]string{}
	for _, agent := range []string{"ann", "bob"} {
		executions[agent] = s.run(agent + " sh --background 'echo partial >file; sleep 1000'")
		s.await(agent + " file cat --live file | grep partial")
	}
	return s, first, second, executions
}

func TestSlurmFaultEndReachesEveryNode(t *testing.T) {
	t.Parallel()
	for reason, command := range map[string]string{
		"CANCELLED":  "scancel JOB",
		"PREEMPTED":  "sbatch --partition=urgent --nodes=2 --cpus-per-task=4 --output=/dev/null --wrap=true",
		"TIME_LIMIT": "scontrol update job=JOB TimeLimit=6", // only the warning signal shows it
	} {
		for _, tracking := range []string{"pgid", "linuxproc"} {
			t.Run(reason+"/"+tracking, func(t *testing.T) {
				t.Parallel()
				s, first, second, executions := busyGroup(t, "ProctrackType=proctrack/"+tracking, "handover: 6m, setup: 'PATH=$HOME/broken:$PATH'")
				if reason == "TIME_LIMIT" {
					s.write(s.home+"/broken/squeue", "#!/bin/sh\nexit 1")
				}
				s.root(strings.ReplaceAll(command, "JOB", first.Job.Id))
				s.ended(first.Name, reason)
				s.ended(second.Name, reason)
				s.empty()
				for agent, id := range executions {
					s.run(agent + " exec status " + id + " | grep 'allocation ended (" + reason + ")'")
					s.want(agent+" file cat file", "partial")
				}
			})
		}
	}
}

// Unlike a batch script, a step gets SIGTERM when the grace time starts.
func TestSlurmFaultGraceTimeReachesEveryNode(t *testing.T) {
	t.Parallel()
	s, first, second, executions := busyGroup(t, "", "handover: 6m")
	s.root("scontrol update partition=main GraceTime=60")
	s.root("sbatch --partition=urgent --nodes=2 --cpus-per-task=4 --output=/dev/null --wrap=true")
	s.ended(first.Name, "PREEMPTED")
	s.ended(second.Name, "PREEMPTED")
	s.empty()
	for agent, id := range executions {
		s.run(agent + " exec status " + id + " | grep 'allocation ended (PREEMPTED)'")
		s.want(agent+" file cat file", "partial")
	}
}

func TestSlurmFaultExclusiveNodes(t *testing.T) {
	t.Parallel()
	s, _, _, _ := busyGroup(t, "", "memory: 2G, sbatch_options: [--exclusive]")
	runners := &skerryv1.ListRunnersResponse{}
	s.json("skerry runner list --json", runners)
	for _, r := range runners.Runners[1:] {
		if r.Capacity.GetCpus() != 4 || r.Capacity.GetMemory() != 1792<<20 {
			t.Errorf("%s has %v, not a node's 4 CPUs and the pool's memory", r.Name, r.Capacity)
		}
	}
}

func TestSlurmFaultOnePilotOfAJobDies(t *testing.T) {
	t.Parallel()
	s, first, second, executions := busyGroup(t, "", "start_timeout: 1h")
	s.run("ann exec cancel " + executions["ann"])
	for pid, line := range s.jobProcesses() {
		if strings.Contains(line, "pilot-daemon") && strings.Contains(s.jobProcesses()[s.parent(pid)], "--name="+second.Name) {
			s.check(syscall.Kill(s.parent(pid), syscall.SIGKILL))
			_ = syscall.Kill(pid, syscall.SIGKILL) // it may have exited with its parent
		}
	}
	s.ended(second.Name, "PILOT_FAILED")
	s.ended(first.Name, "PILOT_FAILED")
	s.await(`test -z "$(squeue --noheader)"`)
	s.want("ann file cat file", "partial")
}

func TestSlurmFaultOnePilotOfAJobDoesNotStart(t *testing.T) {
	t.Parallel()
	s, _ := newTwoNodeSite(t, "KillWait=5") // the other pilot may be removed before it connects, and then waits for SIGKILL
	s.configure(lasting + `, max_nodes: 2, start_timeout: 1h, setup: 'test $SLURMD_NODENAME = node1 || { echo no driver; false; }'`)
	s.run("skerry slurm script --nodes 2 | sbatch")
	s.provision()
	s.untilPool("both ends", func(p *skerryv1.Pool) bool { return len(p.Ended) == 2 })
	s.want("skerry slurm status | grep -c 'pilot-.*ended.*START_FAILED.*no driver'", "2")
	s.await(`test -z "$(squeue --noheader)"`)
}
