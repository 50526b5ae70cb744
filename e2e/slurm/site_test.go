package slurm

import (
	"fmt"
	"maps"
	"net"
	"strings"
	"syscall"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"skerry.internal/client"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// site is a Slurm cluster whose user runs a coordinator and a storage runner. In its
// shell, skerry acts as the admin and ann as an agent.
type site struct {
	*cluster
	api                                         client.Config
	pools                                       skerryv1connect.PoolServiceClient
	scratch, topKeys                            string
	killProvisioner, killStore, killCoordinator func()
}

func newSite(t *testing.T, slurmConf string) *site { return siteOf(newCluster(t, slurmConf)) }

func siteOf(c *cluster) *site {
	s, t := &site{cluster: c}, c.t
	s.scratch = s.home + "/scratch"
	t.Cleanup(s.killJobs)
	_, port, _ := net.SplitHostPort(suitetest.FreeAddress(t))
	join := s.run("coordinator init --name head --data-dir head --config head.yaml --advertise " + net.JoinHostPort(c.address, port))
	s.startCoordinator()
	s.run("echo 'storage_only: true' >store.yaml; " + join + " --name store --data-dir store --config store.yaml")
	s.startStore()
	s.write(s.home+"/bin/ann", "#!/bin/sh\nSKERRY_TOKEN="+s.run("skerry token create --agent ann")+` exec skerry "$@"`)
	s.write(s.home+"/pilot.yaml", "npu: {drivers: [fake], fake: 2}\nenvironments: {offline: true}\n")

	t.Cleanup(func() {
		if t.Failed() {
			out, _ := s.command("skerry slurm status; ann exec list; squeue --states=all").CombinedOutput()
			t.Logf("%s%v", out, s.jobProcesses())
		}
	})

	var err error
	s.api, err = client.LoadConfig(client.Config{ContextFile: s.home + "/.config/skerry/context.json"})
	s.check(err)
	admin, err := client.New(s.api)
	s.check(err)
	t.Cleanup(admin.Close)
	s.pools = skerryv1connect.NewPoolServiceClient(admin.Connection())
	return s
}

func (s *site) startCoordinator() {
	s.killCoordinator = s.start("coordinator", s.command("exec coordinator --config head.yaml --metrics-listen 127.0.0.1:0"))
}

func (s *site) startStore() {
	s.killStore = s.start("store", s.command("exec runnerd --config store.yaml --metrics-listen 127.0.0.1:0"))
	s.await("skerry runner list | grep 'store.* up'")
}

// configure writes pools.yaml with one pool, work, that has these keys.
func (s *site) configure(keys string) {
	s.write(s.home+"/pools.yaml", s.topKeys+fmt.Sprintf("interval: 300ms\npools:\n  work: {scratch: %s, runnerd_config: pilot.yaml, %s}\n", s.scratch, keys))
}

// provision starts the provisioner with variables that must affect neither Slurm nor jobs.
func (s *site) provision() {
	s.killProvisioner = s.start("provisioner", s.command("SKERRY_TOKEN="+s.api.Token+
		" SBATCH_PARTITION=none SBATCH_WAIT=1 SQUEUE_USERS=root SQUEUE_PARTITION=urgent SLURM_TIME_FORMAT=relative exec skerry slurm run"))
	s.untilPool("the pool", func(*skerryv1.Pool) bool { return true })
}

func (s *site) untilPool(what string, ok func(*skerryv1.Pool) bool) (pool *skerryv1.Pool) {
	s.t.Helper()
	waittest.Until(s.t, what, func() bool {
		res, err := s.pools.ListPools(s.t.Context(), connect.NewRequest(&skerryv1.ListPoolsRequest{}))
		if err != nil || len(res.Msg.Pools) == 0 {
			return false
		}
		pool = res.Msg.Pools[0]
		return ok(pool)
	})
	return pool
}

// up waits until the pool's only pilot is up and its job is known.
func (s *site) up() *skerryv1.Pilot {
	s.t.Helper()
	return s.untilPool("one pilot that is up", func(p *skerryv1.Pool) bool {
		return len(p.Pilots) == 1 && p.Pilots[0].State == skerryv1.PilotUp && p.Pilots[0].Job.GetState() == "RUNNING"
	}).Pilots[0]
}

// ended waits for a pilot's end, and checks its reason.
func (s *site) ended(name, reason string) {
	s.t.Helper()
	s.untilPool("the end of "+name, func(pool *skerryv1.Pool) bool {
		for _, p := range pool.Ended {
			if p.Name == name && p.End.GetReason() != reason {
				s.t.Fatalf("%s ended with %v, want %s", name, p.End, reason)
			} else if p.Name == name {
				return true
			}
		}
		return false
	})
}

// empty waits until no pilot is left, nor any job, process or scratch file of one.
func (s *site) empty() {
	s.t.Helper()
	s.untilPool("no pilots", func(p *skerryv1.Pool) bool { return len(p.Pilots) == 0 })
	s.await(`test -z "$(squeue --noheader --format=%j | grep pilot)"`)
	waittest.Until(s.t, "the end of the jobs' processes", func() bool { return len(s.jobProcesses()) == 0 })
	s.want("mkdir -p "+s.scratch+"; ls -A "+s.scratch, "")
	s.want("skerry runner list | grep -c pilot || true", "0")
}

// jobProcesses returns all processes of the user but the site's own daemons.
func (s *site) jobProcesses() map[int]string {
	all := s.processes()
	maps.DeleteFunc(all, func(_ int, line string) bool {
		return strings.Contains(line, "--metrics-listen") || strings.HasPrefix(line, "skerry slurm") || strings.HasPrefix(line, "squeue")
	})
	return all
}

// killJobs kills the processes of this site's jobs, as a power failure would.
func (s *site) killJobs() {
	for _, signal := range []syscall.Signal{syscall.SIGSTOP, syscall.SIGKILL} {
		for pid := range s.jobProcesses() {
			_ = syscall.Kill(pid, signal)
		}
	}
}

// daemon returns the process id of the only pilot's daemon.
func (s *site) daemon() int {
	s.t.Helper()
	for pid, line := range s.jobProcesses() {
		if strings.Contains(line, "pilot-daemon") {
			return pid
		}
	}
	s.t.Fatal("no pilot has a daemon")
	return 0
}

func (s *site) json(line string, into proto.Message) {
	s.t.Helper()
	s.check(protojson.Unmarshal([]byte(s.run(line)), into))
}

// execution waits until one of ann's executions has a state, or has ended if that is empty.
func (s *site) execution(id, state string) *skerryv1.Execution {
	s.t.Helper()
	e := &skerryv1.Execution{}
	waittest.Until(s.t, id+" "+state, func() bool {
		out, err := s.command("ann exec status --json " + id).Output()
		if err != nil { // its runner is down
			return false
		}
		s.check(protojson.Unmarshal(out, e))
		return e.State == state || state == "" && skerryv1.Terminal(e.State)
	})
	return e
}

func (s *site) succeeded(id string) {
	s.t.Helper()
	if e := s.execution(id, ""); e.State != skerryv1.StateCompleted {
		s.t.Fatalf("execution is %v", e)
	}
}
