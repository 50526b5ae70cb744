package recovery

import (
	"os"
	"slices"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// The changes that an overlay records outside the files' content, and how they look afterwards.
const (
	changeLayer  = "rm /gone; rm -r /replaced; mkdir /replaced; mv /before /after; echo new >/replaced/new; chmod 4750 /replaced/new"
	showLayer    = "find /gone /replaced /before /after /hidden -type f 2>/dev/null; stat -c %a /replaced/new"
	changedLayer = "/replaced/new\n/after/file\n4750\n"
)

// layeredImage has the files for changeLayer. Its top layer hides the content of /hidden.
func layeredImage(t *testing.T) imagetest.Image {
	var files []imagetest.File
	for _, name := range []string{"gone", "replaced/old", "before/file", "hidden/file"} {
		files = append(files, imagetest.Text(name, 0o644, name))
	}
	return imagetest.Busybox(t).With(t, files...).With(t, imagetest.Text("hidden/.wh..wh..opq", 0o644, ""))
}

func owner(m devtest.Machines) devtest.ImageOwner {
	return devtest.ImageOwner{Client: m.Client(), T: m.T, Images: rpc.NewImageServiceClient(m.HTTP()), Instances: m.API()}
}

func join(a *devtest.Apart, name, config string) {
	a.More = map[string]string{name: config}
	a.Node(name)
	a.Up(name)
}

// lose kills a runner for the first time, and waits until the replicated state has it as down.
func lose(a *devtest.Apart, name string) {
	earlier := len(a.Head.Log.String())
	a.Crash(name)
	a.Eventually("its grace has passed", func() bool { return strings.Contains(a.Head.Log.String()[earlier:], `"runner down" runner=`+name) })
}

// newLeader restarts the coordinator, which then knows only the replicated state.
func newLeader(a *devtest.Apart, runners ...string) {
	a.Head.Kill()
	a.Head.Start()
	for _, name := range runners {
		a.Up(name)
		a.Eventually(name+" has reconnected", func() bool { return a.RunnerNamed(name).GetInstances() != nil })
	}
}

//skerry:test exempt=cold: it inspects which runners have each image
func TestI11DrainMovesInstancesAndNamedImages(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "runner_grace: 1s\n", "one")
	ann := a.MachinesOf(t, "ann")
	keyed := &skerryv1.StartInstanceRequest{IdempotencyKey: "once", Spec: &skerryv1.InstanceSpec{Image: ann.Load("app", layeredImage(t)), Env: map[string]string{"KEPT": "yes"}}}
	stopped := ann.Adopt(devtest.Succeed(t, ann.API().StartInstance, keyed).Instance.Id)
	stopped.Prints(changeLayer, "")
	stopped.Halt()
	environment := (&devtest.Keeper{Client: ann.Client(), T: t, Env: rpc.NewEnvironmentServiceClient(ann.HTTP())}).MakeEnvironment(t)
	running := ann.Start(&skerryv1.InstanceSpec{Workspace: true, EnvironmentId: environment})
	running.Prints("echo home >~/f; echo workspace >f", "")
	join(a, "two", "")

	drained := devtest.OperateJSON[skerryv1.DrainRunnerResponse](a, "runner", "drain", "one", "--migrate", "--deadline", "1s").Runner
	if !strings.Contains(drained.Drain.Detail, "are on other runners; the deadline stopped 1 instances") {
		t.Errorf("drained: %v", drained)
	}
	if removed := devtest.OperateJSON[skerryv1.RemoveRunnerResponse](a, "runner", "remove", "one"); len(removed.Losses) > 0 {
		t.Errorf("removed: %v", removed)
	}
	newLeader(a, "two")
	if got := owner(ann).Where(""); !slices.Equal(got, []string{"app on two"}) {
		t.Errorf("the images are %q", got)
	}
	if again := devtest.Succeed(t, ann.API().StartInstance, keyed).Instance; again.Id != stopped.ID || again.Runner != "two" {
		t.Errorf("the key gave %v", again)
	}
	devtest.Refuse(t, a.MachinesOf(t, "bob").API().GetInstance, &skerryv1.GetInstanceRequest{InstanceId: stopped.ID}, problem.NotFound, "no such instance")
	running.Resume()
	running.Prints("cat ~/f f; command -v python", "home\nworkspace\n/opt/env/bin/python\n")
	a.RestartAfter("two", "")
	stopped.Resume()
	stopped.Prints(showLayer+"; echo $KEPT", changedLayer+"yes\n")
	fork := devtest.Succeed(t, ann.API().ForkInstance, &skerryv1.ForkInstanceRequest{InstanceId: stopped.ID}).Instances[0]
	ann.Adopt(fork.Id).Prints(showLayer, changedLayer)
}

func TestI11AnInstanceMovesOnlyWhereItWorks(t *testing.T) {
	t.Parallel()
	const policy = "network: {default: site, policies: {site: {public: true, allow: [example.org]}}}\n"
	a := devtest.NewApartWith(t, "runner_grace: 1s\n", policy, "one")
	ann := a.MachinesOf(t, "ann")
	x := ann.Start(&skerryv1.InstanceSpec{})
	x.Prints("echo 1 >~/f; head -c 20M /dev/zero >~/large", "")
	join(a, "two", "")
	a.Refuses(x.ID+" has not moved: it is running", "runner", "drain", "one", "--migrate", "--deadline", "0s", "--leave-running")
	a.Refuses(`no network policy "site"`, "runner", "drain", "one", "--migrate", "--deadline", "0s")
	a.Refuses("1 instance ("+x.ID+") of ann", "runner", "remove", "one")

	a.RestartAfter("one", "cp -a one saved")
	join(a, "zed", policy+"store: {max_bytes: 30M}\n")
	a.Refuses(`the copy to runner "zed" failed: the instance needs 40`, "runner", "drain", "one", "--migrate", "--deadline", "0s", "--to", "zed")
	a.RestartAfter("zed", "sed -i /max_bytes/d zed.yaml")
	devtest.OperateJSON[skerryv1.DrainRunnerResponse](a, "runner", "drain", "one", "--migrate")
	if size := x.Get().DiskBytes; size>>20 != 20 {
		t.Errorf("it shows %d bytes after the move", size)
	}
	x.Resume()
	x.Prints("echo 2 >>~/f", "")

	// The old runner has the instance again, as after a move that was interrupted before its last step.
	a.RestartAfter("one", "mv one moved; mv saved one")
	if list := devtest.Succeed(t, ann.API().ListInstances, &skerryv1.ListInstancesRequest{}); len(list.Instances) != 1 || list.Total != 1 || list.Instances[0].Runner != "zed" {
		t.Errorf("listed %v", list)
	}
	a.Eventually("the surplus copy is deleted", func() bool { return len(a.Entries("one/instances")) == 0 })

	devtest.OperateJSON[skerryv1.UncordonRunnerResponse](a, "runner", "uncordon", "one")
	devtest.OperateJSON[skerryv1.DrainRunnerResponse](a, "runner", "drain", "zed", "--migrate", "--deadline", "0s")
	x.Resume()
	if e := x.Prints("cat ~/f", "1\n2\n"); e.Runner != "one" {
		t.Errorf("it ran on %s", e.Runner)
	}
}

//skerry:test exempt=cold: its token allows only the runners that it has started
func TestI11AnInstanceWithOneIDMovesWithinItsTokensScope(t *testing.T) {
	t.Parallel()
	a := devtest.NewApartWith(t, "", "images: {ids: single}\n", "one", "other")
	withoutRoot(a, "one")
	token := devtest.Succeed(t, a.CA.Tokens.CreateToken, &skerryv1.CreateTokenRequest{Role: "agent", Subject: "ann", Runners: []string{"one", "two"}}).Secret
	ann := a.Machines(t, token)
	x := ann.Start(&skerryv1.InstanceSpec{Image: ann.Load("app", layeredImage(t))})
	x.Prints(changeLayer, "")
	a.Refuses("that the agent's tokens allow", "runner", "drain", "one", "--migrate", "--deadline", "0s")
	join(a, "two", "")
	if os.Geteuid() == 0 {
		a.Refuses("the root mode single and this runner has range", "runner", "drain", "one", "--migrate", "--deadline", "0s")
	}
	a.RestartAfter("two", "echo 'images: {ids: single, layer: copy}' >>two.yaml")
	devtest.OperateJSON[skerryv1.DrainRunnerResponse](a, "runner", "drain", "one", "--migrate")
	x.Resume()
	x.Prints(showLayer, changedLayer)
}

func TestI11LostInstancesAndImagesAreNamed(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "runner_grace: 1s\n", "one", "two")
	ann := a.MachinesOf(t, "ann")
	for _, runner := range []string{"one", "two"} {
		owner(ann).Upload(runner, "on-"+runner, imagetest.Busybox(t))
		id := devtest.Succeed(t, ann.API().StartInstance, &skerryv1.StartInstanceRequest{Runner: runner}).Instance.Id
		ann.Adopt(id).Halt()
		a.Eventually("the runner has reported it", func() bool { return a.RunnerNamed(runner).GetInstances().GetStopped() == 1 })
		a.Refuses("1 instance ("+id+") and 1 named image (on-"+runner+") of ann", "runner", "remove", runner)
	}
	a.RestartAfter("two", "mv two lost")
	wantInbox(a, ann.Token, "two returned without its data. It had the only copy of your 1 instance and 1 named image (on-two)")

	lose(a, "one")
	devtest.Refuse(t, ann.API().StartInstance, &skerryv1.StartInstanceRequest{Spec: &skerryv1.InstanceSpec{Image: "on-one"}}, problem.RunnerUnreachable, `is only on runner "one"`)
	newLeader(a, "two")
	const loss = "1 instance and 1 named image (on-one)"
	a.Refuses("1 instances and 1 named images could not move", "runner", "drain", "one", "--migrate", "--deadline", "0s")
	a.Refuses(loss+" of ann", "runner", "remove", "one")
	if out, err := a.Operate("runner", "remove", "one", "--force"); err != nil || !strings.Contains(out, "lost: "+loss) {
		t.Errorf("%v: %s", err, out)
	}
	wantInbox(a, ann.Token, "one was removed. It had the only copy of your "+loss)
}

//skerry:test exempt=cold: it inspects which runners have each image
func TestI11NamedImagesAreReplicated(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "runner_grace: 1s\nreplication: {policy: on_commit}\n", "one", "two")
	ann, base := owner(a.MachinesOf(t, "ann")), imagetest.Busybox(t)
	await := func(name string, want ...string) {
		t.Helper()
		a.Eventually(name+" is "+strings.Join(want, ""), func() bool { return slices.Equal(ann.Where(name), want) })
	}
	for _, name := range []string{"app", "deleted"} {
		ann.Upload("one", name, base.With(t, imagetest.Text("version", 0o644, name)))
		await(name, name+" on one,two")
	}
	a.Crash("two")
	for _, name := range []string{"app", "deleted"} {
		devtest.Succeed(t, ann.Images.DeleteImage, &skerryv1.DeleteImageRequest{Image: name})
	}
	ann.Upload("one", "app", base.With(t, imagetest.Text("version", 0o644, "2")))
	newLeader(a, "one")
	a.Nodes["two"].Start()
	await("app", "app on one,two")
	await("deleted")

	lose(a, "one")
	devtest.OperateJSON[skerryv1.RemoveRunnerResponse](a, "runner", "remove", "one")
	ann.Want(&skerryv1.RunOptions{Instance: ann.Instance("", "app")}, "cat /version", "2")
	join(a, "zed", "")
	await("app", "app on two,zed")
}
