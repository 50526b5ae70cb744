package recovery

import (
	"crypto/rand"
	"fmt"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// diskSite has the runners a, whose disk can fail, and b. Only b has the image.
type diskSite struct {
	*devtest.Apart
	m        devtest.Machines
	disk     *devtest.FaultyDisk
	image    string
	registry imagetest.Registry
}

func newDiskSite(t *testing.T) diskSite {
	registry := imagetest.StartRegistry(t, false)
	a := devtest.NewApartWith(t, "", registry.Config(), "b")
	s := diskSite{a, a.MachinesOf(t, "ann"), devtest.MountFaultyDisk(t, a.Dir+"/a"), registry.Push(t, "app:1", imagetest.Busybox(t)), registry}
	a.More["a"] = registry.Config()
	a.Node("a")
	a.Up("a")
	s.m.Adopt(s.start("b").Id)
	s.m.Adopt(s.start("b").Id) // so that placement prefers a
	return s
}

func (s diskSite) start(runner string) *skerryv1.Instance {
	s.T.Helper()
	req := &skerryv1.StartInstanceRequest{Runner: runner, IdempotencyKey: rand.Text(), Spec: &skerryv1.InstanceSpec{Image: s.image}}
	in := devtest.Succeed(s.T, s.m.API().StartInstance, req).Instance
	in, err := instanceio.Await(s.T.Context(), s.m.API(), in, func(string) {})
	if err != nil || in.Fault != nil {
		s.T.Fatalf("%v: %v", in, err)
	}
	return in
}

func (s diskSite) startsAvoidA(problem string) {
	s.T.Helper()
	for range 3 {
		if in := s.m.Adopt(s.start("").Id).Get(); in.Runner != "b" {
			s.T.Errorf("%v", in)
		}
	}
	s.Eventually("runner list has the cause", func() bool {
		out, _ := s.Operate("runner", "list")
		return strings.Contains(out, problem)
	})
	_, err := skerryv1connect.NewImageServiceClient(s.m.HTTP()).PullImage(s.T.Context(), connect.NewRequest(&skerryv1.PullImageRequest{Runner: "a", Reference: s.image}))
	if !strings.Contains(fmt.Sprint(err), problem) {
		s.T.Errorf("a pull on a: %v", err)
	}
}

func (s diskSite) repair() {
	s.T.Helper()
	s.disk.Repair()
	s.Eventually("a runs commands again", func() bool {
		_, err := s.Operate("sh", "--runner", "a", "echo new > file")
		return err == nil && s.RunnerNamed("a").LaunchProblem == ""
	})
	s.m.Adopt(s.start("a").Id).Prints("echo works", "works\n")
}

//skerry:test exempt=restarted: it destroys the disk that a runner needs to start and to connect
//skerry:test exempt=cold: it pulls on a chosen runner
func TestI12FailedDiskMarksItsWorkAndTakesNoMore(t *testing.T) {
	t.Parallel()
	for _, repairable := range []bool{true, false} {
		t.Run(fmt.Sprint("repairable=", repairable), func(t *testing.T) {
			t.Parallel()
			s := newDiskSite(t)
			x, c := devtest.Machine{Machines: s.m, ID: s.start("a").Id}, s.m.Client()
			t.Cleanup(x.Halt)
			test := c.Start(t, "echo began; while dd if=/dev/zero of=/f count=1 conv=fsync 2>/dev/null; do sleep .05; done; echo reward=0", &skerryv1.RunOptions{Instance: x.ID, Background: true})
			s.Eventually("the test runs", func() bool { return c.Get(t, test.Id).Stdout.GetText() != "" })
			if repairable {
				s.disk.Fail()
			} else {
				s.disk.Destroy()
			}
			if v := c.Wait(t, test.Id).Verdict; v.GetCause() != ending.HostDisk || x.Get().Fault.GetCause() != ending.HostDisk {
				t.Errorf("verdict %v, instance %v", v, x.Get())
			}
			s.startsAvoidA("the runner's disk fails")
			if repairable {
				s.repair()
			}
		})
	}
}

func TestRunnerReopensAStoreWhoseSyncFailed(t *testing.T) {
	t.Parallel()
	s := newDiskSite(t)
	writer := s.Mover("writer")
	writer.On(t, "a", "echo old > file")
	x := s.m.Adopt(s.start("a").Id)
	last := writer.Start(t, "echo began; while dd if=/dev/urandom of=new count=1 conv=fsync 2>/dev/null; do sleep .05; done", devtest.Background())
	s.Eventually("the command runs", func() bool { return writer.Get(t, last.Id).Stdout.GetText() != "" })
	s.disk.Fail()
	s.Eventually("its commit fails", func() bool { return writer.Get(t, last.Id).Problem != "" })
	s.repair()
	if v := writer.Wait(t, last.Id).Verdict; v.GetCause() != ending.HostDisk || x.Get().Fault.GetCause() != ending.HostDisk {
		t.Errorf("verdict %v, instance %v", v, x.Get())
	}
	writer.WantOutput(t, "cat file", nil, "old\n")
}

func TestI3StartThatItsRunnerFailsRunsOnceElsewhere(t *testing.T) {
	t.Parallel()
	s := newDiskSite(t)
	for range 3 { // a stays the emptier one, although its deleted instances count for some seconds
		s.m.Adopt(s.start("b").Id)
	}
	// A start may load the image on demand, and placement prefers a runner that has all of it.
	devtest.Succeed(t, skerryv1connect.NewImageServiceClient(s.m.HTTP()).PullImage, &skerryv1.PullImageRequest{Runner: "a", Reference: s.image, IfMissing: true})
	bad := devtest.Succeed(t, s.m.API().StartInstance, &skerryv1.StartInstanceRequest{Spec: &skerryv1.InstanceSpec{Image: s.image, User: "absent"}}).Instance
	if bad.Runner != "a" || bad.EndOwner != ending.Task || bad.Fault != nil {
		t.Errorf("the task's own mistake: %v", bad)
	}
	devtest.Succeed(t, s.m.API().DeleteInstance, &skerryv1.DeleteInstanceRequest{InstanceId: bad.Id})
	s.OnHost("chattr +i a/instances") // no probe notices that

	if in := s.m.Adopt(s.start("").Id).Get(); in.Runner != "b" || !strings.Contains(s.Nodes["a"].Log.String(), "cause="+ending.RunnerError) {
		t.Errorf("it did not fail on a and run on b: %v", in)
	}
	named := &skerryv1.StartInstanceRequest{Runner: "a", IdempotencyKey: "key", Spec: &skerryv1.InstanceSpec{Image: s.image}}
	if in := devtest.Succeed(t, s.m.API().StartInstance, named).Instance; in.EndCause != ending.RunnerError {
		t.Errorf("without another runner: %v", in)
	}
	named.Runner = ""
	replaced := s.m.Adopt(devtest.Succeed(t, s.m.API().StartInstance, named).Instance.Id)
	if again := devtest.Succeed(t, s.m.API().StartInstance, named).Instance; again.Id != replaced.ID || again.Runner != "b" {
		t.Errorf("the key gives %v, want %s on b", again, replaced.ID)
	}
	if left := devtest.Succeed(t, s.m.API().ListInstances, &skerryv1.ListInstancesRequest{Runner: "a"}).Instances; len(left) > 0 {
		t.Errorf("%v remain", left)
	}
}

//skerry:test exempt=cold,restarted: it pulls on a chosen runner, and then destroys the disk from which that runner would start
func TestImageThatOnlyAFailedDiskHasIsPulledAgain(t *testing.T) {
	t.Parallel()
	s := newDiskSite(t)
	ref := s.registry.Push(t, "other:1", imagetest.Busybox(t).With(t, imagetest.Text("file", 0o644, "other")))
	s.image = devtest.OperateJSON[skerryv1.PullImageResponse](s.Apart, "image", "pull", "--runner", "a", ref).Image.Id
	s.disk.Destroy()
	s.m.Adopt(s.start("").Id).Prints("cat /file", "other")
}

func TestPilotWithAFailedDiskIsReplaced(t *testing.T) {
	t.Parallel()
	s := devtest.NewPoolSite(t, devtest.CPUPool())
	created := s.Create("cpu")
	disk := devtest.MountFaultyDisk(t, s.Dir+"/"+created.Pilot.Name)
	s.Join(created.Pilot.Name, created.JoinToken, "")
	s.Up(created.Pilot.Name)
	disk.Destroy()
	s.Eventually("the pilot leaves", func() bool { return strings.Contains(s.Pool("cpu").String(), "DISK_FAILED") })
	c, _ := s.Agent("ann")
	waiting := c.Start(t, "true", devtest.Background())
	s.AwaitDemand("cpu", 1, 1)
	s.Pilot("cpu", "")
	devtest.WantState(t, c.Wait(t, waiting.Id), "completed", "exited")
}
