package devices

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

func TestAStartTakesTheFirstFreeChip(t *testing.T) {
	for flag, spec := range map[string][]string{"--hold-npu": {"--hold-npu", "1"}, "--main-npu": {"--main-npu", "1", "--", "sleep", "600"}} {
		t.Run(flag, func(t *testing.T) {
			s := newSite(t, "", chips(1, ""), chips(1, ""))
			s.hold("r1", 1)
			free2 := s.hold("r2", 1)
			m := s.MachinesOf(t, "ann")
			start := exec.CommandContext(t.Context(), filepath.Join(devtest.BinDir, "skerry"), append([]string{"instance", "start"}, spec...)...)
			start.Env = append(s.Env(), "SKERRY_ENDPOINT="+s.Ready.Endpoint, "SKERRY_TOKEN="+m.Token)
			if err := start.Start(); err != nil {
				t.Fatal(err)
			}
			placement := rpc.NewInstancePlacementServiceClient(m.HTTP())
			s.Eventually("the start waits in the leader's queue", func() bool {
				starts := devtest.Succeed(t, placement.ListWaitingStarts, &skerryv1.ListWaitingStartsRequest{}).Starts
				return len(starts) == 1 && starts[0].Position == 1 && strings.HasPrefix(starts[0].WaitingFor, "devices on r1 or r2")
			})
			free2()
			if err := start.Wait(); err != nil {
				t.Fatal(err)
			}
			all := devtest.Succeed(t, m.API().ListInstances, &skerryv1.ListInstancesRequest{}).Instances
			if len(all) != 1 || all[0].Runner != "r2" {
				t.Fatalf("want one instance on r2, got %v", all)
			}

			devtest.Refuse(t, m.Client().Executions.RunShell, &skerryv1.RunShellRequest{Command: "true",
				Options: &skerryv1.RunOptions{Instance: all[0].Id, RunnerSelector: []string{"chip=910b"}}}, problem.InvalidArgument, "does not match chip=910b")

			// A program that does not repeat its call still gets an instance, which waits on a runner.
			queued := devtest.Succeed(t, m.API().StartInstance, &skerryv1.StartInstanceRequest{Spec: &skerryv1.InstanceSpec{Npu: 1}, WaitMs: new(uint32(0))}).Instance
			s.Eventually("it waits for a chip", func() bool { return instancerecord.AwaitsDevices(m.Adopt(queued.Id).Get()) })
			m.Adopt(queued.Id).Halt()
			m.Adopt(all[0].Id).Halt()
		})
	}
}

//skerry:test needs=docker
func TestDockerClientsCopyFilesWhileAllChipsAreBusy(t *testing.T) {
	s := newSite(t, "", chips(1, ""), chips(1, ""))
	free1, free2 := s.hold("r1", 1), s.hold("r2", 1)
	m := s.MachinesOf(t, "ann")
	m.Load("box", imagetest.Bash(t))
	l := dockertest.Listen(t, []string{"SKERRY_ENDPOINT=" + s.Ready.Endpoint, "SKERRY_TOKEN=" + m.Token})
	l.Expect(`echo input >in; docker create --name job --gpus 1 box cat /in >/dev/null
		docker cp -q in job:/; docker cp -q job:/in back; cat back`, "input\n")
	free1()
	free2()
	l.Expect(`docker start -a job`, "input\n")
}

func TestWorkThatEndsBeforeAGangCanBeginStillRuns(t *testing.T) {
	const fabric = "network: {policies: {fabric: {host: true, interface: lo, public: true}}}\n"
	for name, key := range map[string]string{"visits": "", "no visits": "scheduler: {visits: off}\n"} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, key, chips(2, "")+fabric, chips(2, "")+fabric)
			ann, bob, cy := s.agentOn("ann", "r1"), s.agentOn("bob", "r1"), s.agentOn("cy", "r1")
			release := s.hold("r2", 1) // for an hour at most
			gang := ann.Start(t, "true", &skerryv1.RunOptions{Npu: 2, Nodes: 2, Network: "fabric", Background: true})

			// Once the gang has its reservation, only work that ends in time passes it.
			s.awaitReason(ann, gang.Id, "are kept for it")
			long := cy.Start(t, "true", &skerryv1.RunOptions{Npu: 2, TimeoutS: 7200, Background: true})
			s.awaitReason(cy, long.Id, "kept for an earlier request")
			s.wantRun(bob, bob.Start(t, "cat mine", &skerryv1.RunOptions{Npu: 2, TimeoutS: 10}), "r1", "bob\n")
			if e := cy.Get(t, long.Id); e.State != skerryv1.StateQueued {
				t.Errorf("the long command passed the gang: %v", e)
			}
			release()
			gang, long = ann.Wait(t, gang.Id), cy.Wait(t, long.Id)
			if gang.State != skerryv1.StateCompleted || long.Times.Started.AsTime().Before(gang.Times.Started.AsTime()) {
				t.Errorf("want the gang before the long command, got %v and %v", gang, long)
			}
		})
	}
}

func TestAJobVisitsAndKeepsItsResult(t *testing.T) {
	s := newSite(t, "", chips(0, ""), chips(1, ""))
	ann := s.agentOn("ann", "r1")
	job := ann.Submit(t, &skerryv1.SubmitJobRequest{WorkloadId: "npu.smoke_test", IdempotencyKey: "once"})
	e := ann.Wait(t, job.Execution.Id)
	if e.Runner != "r2" || e.Times.Started == nil {
		t.Fatalf("want a start on r2, got %v", e)
	}
	for range 2 { // on the visit, and at home
		devtest.Succeed(t, ann.NPU.GetJobResult, &skerryv1.GetJobResultRequest{JobId: job.Id})
		if jobs := devtest.Succeed(t, ann.NPU.ListJobs, &skerryv1.ListJobsRequest{}).Jobs; len(jobs) != 1 {
			t.Errorf("want the job once, got %v", jobs)
		}
		s.awaitHome(ann)
	}
}

func TestAGangKeepsItsReservationWhileARunnerRestarts(t *testing.T) {
	for _, down := range []string{"one", "two"} {
		t.Run(down, func(t *testing.T) {
			t.Parallel()
			a := newGangCluster(t, ", reserve_after: 1ms")
			ada, _ := a.Agent("ada")
			bob, _ := a.Agent("bob")
			eve, _ := a.Agent("eve")
			busy := bob.Start(t, "sleep 600", &skerryv1.RunOptions{Runner: "two", Npu: 1, TimeoutS: 900})
			awaitFreeChips(a, "two", 1)
			gang := ada.Start(t, "true", gangOf(3, 2))
			awaitWaiting(a, ada, gang.Id, "are kept for it")
			long := eve.Start(t, "true", &skerryv1.RunOptions{Runner: "three", Npu: 2, TimeoutS: 3000})
			awaitWaiting(a, eve, long.Id, "kept for an earlier request")
			a.Crash(down)
			a.Nodes[down].Start()
			a.Up(down)
			a.Cancel(bob, busy.Id)
			gang, long = ada.Wait(t, gang.Id), eve.Wait(t, long.Id)
			if gang.State != skerryv1.StateCompleted || long.Times.Started.AsTime().Before(gang.Times.Started.AsTime()) {
				t.Errorf("want the gang before the long command, got %v and %v", gang, long)
			}
		})
	}
}
