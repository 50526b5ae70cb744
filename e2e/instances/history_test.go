package instances

import (
	"net/http"
	"regexp"
	"testing"
	"time"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

//skerry:test quick exempt=restarted: it reads the counters of the daemon's process
func TestI12TheHistoryNamesWhatTheClusterHit(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	ann, root := d.MachinesOf(t, "ann"), d.Ready.Token
	start := func(name string) (devtest.Machine, string) {
		x := ann.Start(&skerryv1.InstanceSpec{Labels: map[string]string{ending.LabelName: name, ending.LabelImage: "task:1", ending.LabelRun: "night"}})
		o := x.Options()
		o.WaitMs = devtest.Millis(0)
		command := ann.Client().Start(t, "trap 'echo reward=0; exit 0' TERM; touch /tmp/up; sleep 1000 & wait", o)
		x.Prints("until [ -e /tmp/up ]; do sleep 0.02; done", "")
		return x, command.Id
	}
	wantEnd := func(command, want string) {
		t.Helper()
		if e := ann.Client().Wait(t, command); e.State+" "+e.Verdict.Owner+" "+e.Verdict.Cause != want {
			t.Errorf("%s with %v, want %s", e.State, e.Verdict, want)
		}
	}
	own, command := start("own")
	d.Prints(ann.Token, `^ID +NAME +IMAGE +STATE +MEMORY +CPU .*\nin_\w+ +own +task:1 +running +[\d.]+ .iB +\d+% `, "instance", "list")
	own.Halt()
	wantEnd(command, "cancelled caller requested")
	unwanted, command := start("<b>")
	d.CommandAs(root, "instance", "delete", unwanted.ID)
	wantEnd(command, "cancelled cluster operator")
	drained, command := start("drained")
	d.CommandAs(root, "runner", "drain", "local", "--deadline", "0s")
	wantEnd(command, "cancelled cluster drain")
	d.Prints(ann.Token, `start took +queue .*boot (?s:.*)ended by +cluster \(drain\)`, "instance", "history", drained.ID)
	devtest.WantTexts(t, d.Metrics(), `skerry_runner_instance_stops_total{cause="drain"} 1`,
		`skerry_coordinator_instances_total{runner="local"} 3`, `skerry_coordinator_instance_faults_total{cause="drain",runner="local"} 1`)

	d.CommandAs(ann.Token, "instance", "delete", own.ID, drained.ID)
	d.Kill()
	d.Start()
	d.Prints(ann.Token, `FAULT\n.* drained +task:1 .* drain: the runner is drained\n.* <b> .* operator: an admin deleted it$`, "instance", "history", "--faults", "--run", "night")
	d.Prints(d.MachinesOf(t, "bob").Token, `no record of`, "instance", "history", drained.ID)
	d.Visitor(t, root).Want("faults", http.StatusOK, "2 of 3 instances", "&lt;b&gt;", "the runner is drained")
}

func TestI12ALostRunnerMarksOnlyItsLiveInstances(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "one")
	start := func(name string) string {
		out, err := a.Operate("instance", "start", "--timeout", "5m", "--label", ending.LabelName+"="+name)
		if err != nil {
			t.Fatal(out)
		}
		return regexp.MustCompile(`in_\w+`).FindString(out)
	}
	faults := func() *skerryv1.ListInstanceHistoryResponse {
		return devtest.OperateJSON[skerryv1.ListInstanceHistoryResponse](a, "instance", "history", "--faults")
	}
	if out, err := a.Operate("instance", "delete", start("finished")); err != nil {
		t.Fatal(out)
	}
	start("live")
	a.Crash("one")
	out, _ := a.Operate("instance", "history")
	devtest.WantTexts(t, out, "2 instances; none was hit", "may be incomplete")
	a.Eventually("the runner's removal", func() bool {
		_, err := a.Operate("runner", "remove", "one", "--force")
		return err == nil
	})
	if got := faults().Records; len(got) != 1 || got[0].Name != "live" || got[0].Fault.Cause != ending.RunnerLost {
		t.Error(got)
	}
}

//skerry:test exempt=restarted: it times a wait with its own clock, which also counts a restart
//skerry:test exempt=cold: it inspects the time that its runner takes to unpack a whole image
func TestAStartsTimeIsDivided(t *testing.T) {
	t.Parallel()
	registry := imagetest.StartRegistry(t, false)
	m := devtest.NewMachines(t, registry.Config()+"\ninstances: {max: 1}")
	spec := &skerryv1.InstanceSpec{Image: registry.Push(t, "task:1", imagetest.Busybox(t).With(t, imagetest.Text("new", 0o644, "layer")))}
	first := m.Start(spec)
	if took := first.Get().StartTimes; took.PullMs == 0 || took.UnpackMs == 0 || took.BootMs == 0 {
		t.Errorf("a first start took %v", took)
	}
	req := &skerryv1.StartInstanceRequest{Spec: spec, IdempotencyKey: "second", WaitMs: devtest.Millis(0)}
	devtest.Refuse(t, m.API().StartInstance, req, problem.LimitExceeded, "instances.max")
	refused := time.Now()
	first.Halt()
	waited := time.Since(refused)
	req.WaitMs = nil
	second := devtest.Succeed(t, m.API().StartInstance, req).Instance
	m.Adopt(second.Id)
	if took := second.StartTimes; int64(took.GetQueueMs()) < waited.Milliseconds() || took.GetUnpackMs() != 0 {
		t.Errorf("a start that waited for %s took %v", waited, took)
	}
}
