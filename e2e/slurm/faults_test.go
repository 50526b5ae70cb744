//go:build long

package slurm

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const lasting = "time_limit: 60, idle_timeout: 1h"

// busySite has a pilot with a commit, and a running execution that has written a file.
func busySite(t *testing.T, slurmConf, keys string) (s *site, pilot *skerryv1.Pilot, execution string) {
	s = newSite(t, slurmConf)
	s.configure(keys)
	s.provision()
	s.run("ann sh --wait 4m 'echo committed >first'")
	execution = s.run("ann sh --background 'echo partial >second; setsid sleep 1000 & sleep 1000'")
	s.await("ann file cat --live second | grep partial")
	return s, s.up(), execution
}

func (s *site) wantVerdict(execution, reason, pilotEnd string) {
	s.t.Helper()
	want := map[string][2]string{"ALLOCATION_ENDED": {"cancelled", "cancelled"}, "PILOT_LOST": {"unknown", "lost"}}[reason]
	e := s.execution(execution, "")
	if v := e.Verdict; [2]string{e.State, v.GetKind()} != want || v.GetReason() != reason || v.GetPilotEnd() != pilotEnd {
		s.t.Errorf("execution is %s with verdict %v, want %v, %s and %s", e.State, v, want, reason, pilotEnd)
	}
}

func (s *site) problem(reason string) *skerryv1.Pool {
	s.t.Helper()
	return s.untilPool("problem "+reason, func(p *skerryv1.Pool) bool { return p.Problem.GetReason() == reason })
}

// served expects that an execution succeeds, and that Slurm got this many pilots in all.
func (s *site) served(execution, jobs string) {
	s.t.Helper()
	s.succeeded(execution)
	s.untilPool("no problem", func(p *skerryv1.Pool) bool { return p.Problem == nil })
	pilot := s.up()
	s.want("squeue --noheader --states=all --format=%j | grep -c pilot", jobs)
	s.run("skerry slurm stop " + pilot.Name)
	s.empty()
}

func TestSlurmFaultSlurmEndsTheJob(t *testing.T) {
	t.Parallel()
	for reason, end := range map[string]func(*site, *skerryv1.Pilot){
		"CANCELLED": func(s *site, p *skerryv1.Pilot) { s.run("scancel " + p.Job.Id) },
		"PREEMPTED": func(s *site, _ *skerryv1.Pilot) {
			s.run("sbatch --partition=urgent --cpus-per-task=4 --output=/dev/null --wrap=true")
		},
		"TIME_LIMIT": func(s *site, p *skerryv1.Pilot) { s.root("scontrol update job=" + p.Job.Id + " TimeLimit=6") }, // within the warning time
	} {
		// With linuxproc, as with cgroups, Slurm's SIGTERM also reaches supervisors and commands.
		for _, tracking := range []string{"pgid", "linuxproc"} {
			t.Run(reason+"/"+tracking, func(t *testing.T) {
				t.Parallel()
				s, pilot, execution := busySite(t, "ProctrackType=proctrack/"+tracking, lasting+", handover: 6m")
				end(s, pilot)
				s.ended(pilot.Name, reason)
				s.empty()
				s.wantVerdict(execution, "ALLOCATION_ENDED", reason)
				s.want("grep -cE 'as root|switch them on|WARN.*fenced' pools.state/work/"+pilot.Name+".log || true", "0")
				s.want("ann sh --wait 4m 'cat first second'", "committed\npartial")
			})
		}
	}
}

func TestSlurmFaultTimeLimitReplacesThePilot(t *testing.T) {
	t.Parallel()
	s, pilot, execution := busySite(t, "", "time_limit: 2, handover: 30s, min: 1, max: 2")
	s.ended(pilot.Name, "TIME_LIMIT")
	s.wantVerdict(execution, "ALLOCATION_ENDED", "TIME_LIMIT")
	s.await("squeue --noheader --states=all --format=%T --jobs=" + pilot.Job.Id + " | grep COMPLETED")
	s.want("ann sh --wait 4m 'cat first second'", "committed\npartial")
}

func TestSlurmFaultNodeFailure(t *testing.T) {
	t.Parallel()
	s, pilot, execution := busySite(t, "SlurmdTimeout=20", lasting)
	waittest.Until(s.t, "the replica", func() bool {
		res := &skerryv1.ListWorkspacesResponse{}
		s.json("ann workspace list --json", res)
		w := res.Workspaces[0]
		return w.Head.GetFiles() == 1 && w.Replication.GetDigest() == w.Head.GetDigest()
	})
	s.killNode()
	s.check(syscall.Kill(s.parent(s.parent(s.daemon())), syscall.SIGKILL)) // slurmstepd
	s.killJobs()
	s.ended(pilot.Name, "NODE_FAILURE")
	s.wantVerdict(execution, "PILOT_LOST", "NODE_FAILURE")
	s.want("ann file cat first", "committed")

	s.startNode()
	s.want("ann sh --wait 4m 'cat first'", "committed")
	s.await("grep 'an earlier pilot left workspaces' pools.state/work/*.log")
	second := s.up().Name
	s.run("skerry slurm stop " + second)
	s.ended(second, "CANCELLED")
	// The admin rescues the first pilot's workspace.
	s.run("mv $(sed -n 's/.*an earlier pilot left.* scratch=//p' pools.state/work/" + second + ".log)/data/workspaces rescued")
	s.want("cat rescued/*/tree/first", "committed")
	s.run("ann sh --wait 4m true")
	s.run("skerry slurm stop " + s.up().Name)
	s.empty() // the third pilot has removed the first one's scratch directory
}

func (s *site) parent(pid int) (parent int) {
	_, err := fmt.Sscan(s.root(fmt.Sprintf("grep PPid /proc/%d/status | cut -f2", pid)), &parent)
	s.check(err)
	return parent
}

func TestSlurmFaultDaemonCrash(t *testing.T) {
	t.Parallel()
	s, pilot, execution := busySite(t, "", lasting)
	s.check(syscall.Kill(s.daemon(), syscall.SIGKILL))
	s.await("grep restarting pools.state/work/*.log")
	s.execution(execution, skerryv1.StateRunning)
	s.run("scancel " + pilot.Job.Id)
	s.ended(pilot.Name, "CANCELLED")
	s.empty()
	s.want("ann file cat second", "partial")
}

func TestSlurmFaultWrongConfiguration(t *testing.T) {
	t.Parallel()
	s := newSite(t, "")
	var execution string
	for _, c := range [][3]string{
		{"partition: missing", "INVALID_PARTITION", "partition"},
		{"gres: 'npu:3'", "INVALID_RESOURCES", "configuration is not available"},
		{"setup: module load missing", "START_FAILED", "module: command not found"},
		{"gres: 'npu:1', devices: 2", "START_FAILED", "FAKE_VISIBLE_DEVICES=0 selects 1"},
	} {
		s.configure(lasting + ", " + c[0])
		s.provision()
		if execution == "" {
			execution = s.run("ann sh --background true")
		}
		s.untilPool(c[0], func(p *skerryv1.Pool) bool {
			return p.Problem.GetReason() == c[1] && strings.Contains(p.Problem.Message, c[2]) && len(p.Pilots) == 0
		})
		s.killProvisioner()
	}
	s.configure(lasting)
	s.provision()
	s.succeeded(execution)
	s.run("skerry slurm stop " + s.up().Name)
	s.empty()
}

func TestSlurmFaultQueueFull(t *testing.T) {
	t.Parallel()
	s := newSite(t, "MaxJobCount=2\nMinJobAge=2") // Slurm stays below the count
	held := s.run("sbatch --parsable --hold --wrap=true")
	s.configure(lasting)
	s.provision()
	execution := s.run("ann sh --background true")
	s.problem("QUEUE_FULL")
	s.run("scancel " + held)
	s.served(execution, "1")
}

func TestSlurmFaultControllerDown(t *testing.T) {
	t.Parallel()
	s, pilot, execution := busySite(t, "MessageTimeout=10", lasting+", max: 3")
	s.root("scontrol shutdown slurmctld")
	s.problem("SCHEDULER_DOWN")
	s.want("ann sh --concurrent --wait 4m 'cat first'", "committed")
	s.killController()
	s.startController()
	s.untilPool("no problem", func(p *skerryv1.Pool) bool { return p.Problem == nil })
	s.execution(execution, skerryv1.StateRunning)
	s.run("ann exec cancel " + execution)
	if now := s.up(); now.Name != pilot.Name {
		t.Errorf("%s has replaced %s", now.Name, pilot.Name)
	}
	s.served(s.run("ann sh --background true"), "1")
}

// In each case the site's sbatch misbehaves once, and the pool has space for a duplicate.
func TestSlurmFaultSubmission(t *testing.T) {
	t.Parallel()
	const timedOut = "echo 'sbatch: error: Batch job submission failed: Socket timed out on send/recv operation' >&2; exit 1"
	for name, c := range map[string]struct {
		sbatch string
		then   func(*site)
	}{
		"times out after submitting": {`/usr/bin/sbatch "$@" >/dev/null; ` + timedOut, func(*site) {}},
		"hangs after submitting":     {`/usr/bin/sbatch "$@" >/dev/null; exec sleep 1000`, func(*site) {}},
		"arrives late": {`echo "$@" >late; ` + timedOut, func(s *site) {
			s.problem("SCHEDULER_TIMEOUT")
			s.run("sbatch $(cat late)")
		}},
		"never arrives": {timedOut, func(s *site) { s.ended(s.problem("SCHEDULER_TIMEOUT").Pilots[0].Name, "SUBMIT_LOST") }},
		"provisioner dies after submitting": {`/usr/bin/sbatch "$@"; kill -KILL $PPID; touch killed`, func(s *site) {
			s.await("test -e killed")
			s.killProvisioner() // reaps it
			s.provision()
		}},
		"provisioner dies before submitting": {`kill -KILL $PPID; touch killed`, func(s *site) {
			s.await("test -e killed")
			s.killProvisioner() // reaps it
			lost := s.untilPool("the pilot", func(p *skerryv1.Pool) bool { return len(p.Pilots) == 1 }).Pilots[0]
			s.provision()
			s.ended(lost.Name, "SUBMIT_LOST")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, "")
			s.write(s.home+"/bin/sbatch", "#!/bin/sh\n[ ! -e failed ] || exec /usr/bin/sbatch \"$@\"\ntouch failed\n"+c.sbatch)
			s.configure(lasting + ", max: 3")
			s.root("echo 'command_timeout: 8s' >>" + s.home + "/pools.yaml")
			s.provision()
			execution := s.run("ann sh --background true")
			c.then(s)
			s.served(execution, "1")
		})
	}
}

func TestSlurmFaultQueuedPilots(t *testing.T) {
	t.Parallel()
	s := newSite(t, "")
	blocker := s.occupy("--cpus-per-task=4")
	s.configure("time_limit: 60, idle_timeout: 1s")
	s.provision()
	s.refused("skerry slurm run", "another provisioner")
	queued := func() *skerryv1.Pilot {
		return s.untilPool("a queued job", func(p *skerryv1.Pool) bool { return len(p.Pilots) == 1 && p.Pilots[0].Job.GetState() == "PENDING" }).Pilots[0]
	}
	execution := s.run("ann sh --background true")
	pilot := queued()
	s.run("scancel " + pilot.Job.Id)
	s.ended(pilot.Name, "CANCELLED")

	pilot = queued()
	s.run("skerry slurm stop " + pilot.Name)
	s.await("squeue --noheader --states=all --format=%T --jobs=" + pilot.Job.Id + " | grep CANCELLED")

	pilot = queued()
	s.run("ann exec cancel " + execution)
	s.ended(pilot.Name, "NOT_NEEDED")
	s.run("scancel " + blocker)
	s.empty()
}

func TestSlurmFaultPilotsShareANode(t *testing.T) {
	t.Parallel()
	s := newSite(t, "")
	s.configure(lasting + ", gres: npu, min: 2")
	s.provision()
	pilots := s.untilPool("two pilots", func(p *skerryv1.Pool) bool {
		return len(p.Pilots) == 2 && p.Pilots[0].State == skerryv1.PilotUp && p.Pilots[1].State == skerryv1.PilotUp
	}).Pilots
	s.await("[ \"$(for p in " + pilots[0].Name + " " + pilots[1].Name + "; do skerry npu devices --runner $p | grep -o 'fake[0-9]'; done | sort | xargs)\" = 'fake0 fake1' ]")
	s.killProvisioner()
	s.configure(lasting + ", max: 0")
	s.provision()
	s.empty()
}

// linuxproc signals a script's child before the script.
func TestSlurmFaultScancelSpoilsNoScore(t *testing.T) {
	t.Parallel()
	s, pilot, _ := busySite(t, "ProctrackType=proctrack/linuxproc", lasting+", memory: 4G")
	const script = `'trap : TERM; touch /tmp/up; sleep 1000 || echo reward=0'`
	commands := s.run(`for n in $(seq 16); do
		main=$(ann instance start --runner work --timeout 10m -- sh -c ` + script + `)
		other=$(ann instance start --runner work --timeout 10m); ann sh --instance $other --background ` + script + `
		for id in $main $other; do ann sh --instance $id 'until [ -e /tmp/up ]; do sleep 0.05; done'; done; done`)
	s.run("scancel " + pilot.Job.Id)
	s.ended(pilot.Name, "CANCELLED")
	for id := range strings.FieldsSeq(commands) {
		s.wantVerdict(id, "ALLOCATION_ENDED", "CANCELLED")
	}
	s.want("ann instance history --faults | grep -c ' pilot_ended  *pilot_ended: '", "32")
}
