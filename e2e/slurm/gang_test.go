//go:build long

package slurm

import (
	"fmt"
	"strings"
	"testing"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// greet connects rank 1 to rank 0, which prints where the connection came from.
const greet = `import os, socket, time
master = os.environ["MASTER_ADDR"], int(os.environ["MASTER_PORT"])
if os.environ["SKERRY_NODE_RANK"] == "0":
    connection, peer = socket.create_server(master).accept()
    print(master[0], "got", connection.makefile().read(), "from", peer[0])
else:
    while (connection := socket.socket()).connect_ex(master):
        time.sleep(0.05)
    connection.sendall(" ".join(n for n in os.listdir("/dev") if "npu" in n).encode())
`

func TestSlurmFaultGangInOneJob(t *testing.T) {
	t.Parallel()
	s, subnet := newTwoNodeSite(t, "")
	const keys = `gres: "npu:1", memory: 2G, max_nodes: 2, time_limit: 60, `
	const gang = "ann sh --nodes 2 --npu 1 --network fabric --background "
	blocker := s.occupy("--nodelist=node2 --gres=npu:2")
	s.configure(keys + "idle_timeout: 1h")
	s.provision()
	s.write(s.home+"/greet.py", greet)
	s.run("ann file put greet.py greet.py")
	s.refused("ann sh --nodes 3 --network fabric true", "max_nodes")

	id := s.run(gang + "'python3 greet.py'")
	s.await("ann exec status " + id + " | grep 'a job of 2 nodes in pool work: job .* is PENDING (Resources)'")
	s.killProvisioner()
	s.provision()
	s.run("scancel " + blocker)
	first, second := s.group()
	s.succeeded(id)
	if e, want := s.execution(id, ""), "[rank 0] "+subnet+".1 got fakenpu0 from "+subnet+".2\n"; e.Stdout.GetText() != want {
		t.Errorf("the output is not %q in %v", want, e)
	}

	// The same job serves the next gang.
	e := s.execution(s.run(gang+`'[ $SKERRY_NODE_RANK = 0 ] || exit 7; sleep 1000'`), "")
	if e.State != skerryv1.StateFailed || e.Verdict.GetRank() != 1 || e.Verdict.GetExitCode() != 7 || e.Ranks[1].Runner != second.Name {
		t.Errorf("the gang is %v", e)
	}
	s.want("skerry slurm status | grep -c '^work-pilot.* "+first.Name+" '", "2")

	s.killProvisioner()
	s.configure(keys + "idle_timeout: 1s")
	s.provision()
	s.ended(first.Name, "IDLE")
	s.ended(second.Name, "IDLE")
	s.empty()
	s.want("squeue --noheader --states=all --format='%j %D %T' | grep pilot", first.Name+" 2 COMPLETED")
	if out := s.run("ann exec logs " + id); !strings.Contains(out, "[rank 0] "+subnet) {
		t.Errorf("after the job, the log is %q", out)
	}
}

func TestSlurmFaultPreemptedGang(t *testing.T) {
	t.Parallel()
	s, _ := newTwoNodeSite(t, "ProctrackType=proctrack/linuxproc")
	s.configure(lasting + ", max_nodes: 2")
	s.provision()
	id := s.run("ann sh --nodes 2 --network fabric --background 'echo partial >file; sleep 1000'")
	s.await("ann file cat --live file | grep partial")
	s.run("sbatch --partition=urgent --nodes=2 --cpus-per-task=4 --output=/dev/null --wrap=true")
	s.wantVerdict(id, "ALLOCATION_ENDED", "PREEMPTED")
	s.empty()
	s.want("ann file cat file", "partial")
}

// Slurm gets one job for each configuration, although sbatch reports none.
func TestSlurmFaultOutdatedGroup(t *testing.T) {
	t.Parallel()
	s, _ := newTwoNodeSite(t, "")
	blocker := s.occupy("--nodelist=node2 --cpus-per-task=4")
	s.write(s.home+"/bin/sbatch", "#!/bin/sh\n/usr/bin/sbatch \"$@\" >/dev/null")
	s.configure("time_limit: 60, max_nodes: 2")
	s.provision()
	id := s.run("ann sh --nodes 2 --network fabric --background true")
	s.await("ann exec status " + id + " | grep 'is PENDING'")
	s.killProvisioner()
	s.configure("time_limit: 30, max_nodes: 2")
	s.provision()
	s.await("test $(skerry slurm status | grep -c 'ended.*OUTDATED') = 2")
	s.run("scancel " + blocker)
	s.succeeded(id)
	s.want("squeue --noheader --states=all --sort=i --format='%j %l %T' | grep pilot | cut -d' ' -f2-", "1:00:00 CANCELLED\n30:00 RUNNING")
}

func TestSlurmFaultGangLosesANode(t *testing.T) {
	t.Parallel()
	s, _ := newTwoNodeSite(t, "SlurmdTimeout=20\nKillWait=30")
	s.configure(lasting + ", max_nodes: 2")
	s.provision()
	id := s.run("ann sh --nodes 2 --network fabric --background 'echo partial | tee file; sleep 1000'")
	s.await("test $(ann exec logs " + id + " | grep -c partial) = 2")
	s.root(fmt.Sprintf("ip link set site%d-2 down", s.uid))
	if e := s.execution(id, ""); e.State == skerryv1.StateCompleted || e.Ranks[1].Verdict.GetKind() != skerryv1.VerdictLost {
		t.Errorf("the gang is %v", e)
	}
	s.untilPool("no pilots", func(p *skerryv1.Pool) bool { return len(p.Pilots) == 0 })
	s.await(`test -z "$(squeue --noheader --states=RUNNING)"`)
	s.want("ann file cat file", "partial")
}
