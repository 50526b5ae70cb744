package e2e

import (
	"os"
	"slices"
	"strings"
	"testing"

	"skerry.internal/internal/imagetest"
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

func (x machine) halt() {
	x.t.Helper()
	succeed(x.t, x.api().StopInstance, &skerryv1.StopInstanceRequest{InstanceId: x.id})
}

func (m machines) owner() imageOwner {
	return imageOwner{m.client(), m.t, rpc.NewImageServiceClient(m.http()), m.api()}
}

func (a *apart) join(name, config string) {
	a.more = map[string]string{name: config}
	a.node(name)
	a.up(name)
}

// lose kills a runner for the first time, and waits until the replicated state has it as down.
func (a *apart) lose(name string) {
	a.crash(name)
	a.eventually("its grace has passed", func() bool { return strings.Contains(a.head.log.String(), `"runner down" runner=`+name) })
}

// newLeader restarts the coordinator, which then knows only the replicated state.
func (a *apart) newLeader(runners ...string) {
	a.head.kill()
	a.head.start()
	for _, name := range runners {
		a.up(name)
		a.eventually(name+" has reconnected", func() bool { return a.runnerNamed(name).GetInstances() != nil })
	}
}

func TestI11DrainMovesInstancesAndNamedImages(t *testing.T) {
	t.Parallel()
	a := newApart(t, "runner_grace: 1s\n", "one")
	ann := a.machinesOf(t, "ann")
	keyed := &skerryv1.StartInstanceRequest{IdempotencyKey: "once", Spec: &skerryv1.InstanceSpec{Image: ann.load("app", layeredImage(t)), Env: map[string]string{"KEPT": "yes"}}}
	stopped := ann.adopt(succeed(t, ann.api().StartInstance, keyed).Instance.Id)
	stopped.prints(changeLayer, "")
	stopped.halt()
	environment := (&keeper{ann.client(), t, rpc.NewEnvironmentServiceClient(ann.http())}).makeEnvironment(t)
	running := ann.start(&skerryv1.InstanceSpec{Workspace: true, EnvironmentId: environment})
	running.prints("echo home >~/f; echo workspace >f", "")
	a.join("two", "")

	drained := operateJSON[skerryv1.DrainRunnerResponse](a, "runner", "drain", "one", "--migrate", "--deadline", "1s").Runner
	if !strings.Contains(drained.Drain.Detail, "are on other runners; the deadline stopped 1 instances") {
		t.Errorf("drained: %v", drained)
	}
	if removed := operateJSON[skerryv1.RemoveRunnerResponse](a, "runner", "remove", "one"); len(removed.Losses) > 0 {
		t.Errorf("removed: %v", removed)
	}
	a.newLeader("two")
	if got := ann.owner().where(""); !slices.Equal(got, []string{"app on two"}) {
		t.Errorf("the images are %q", got)
	}
	if again := succeed(t, ann.api().StartInstance, keyed).Instance; again.Id != stopped.id || again.Runner != "two" {
		t.Errorf("the key gave %v", again)
	}
	refuse(t, a.machinesOf(t, "bob").api().GetInstance, &skerryv1.GetInstanceRequest{InstanceId: stopped.id}, problem.NotFound, "no such instance")
	running.resume()
	running.prints("cat ~/f f; command -v python", "home\nworkspace\n/opt/env/bin/python\n")
	a.restartAfter("two", "")
	stopped.resume()
	stopped.prints(showLayer+"; echo $KEPT", changedLayer+"yes\n")
	fork := succeed(t, ann.api().ForkInstance, &skerryv1.ForkInstanceRequest{InstanceId: stopped.id}).Instances[0]
	ann.adopt(fork.Id).prints(showLayer, changedLayer)
}

func TestI11AnInstanceMovesOnlyWhereItWorks(t *testing.T) {
	t.Parallel()
	const policy = "network: {default: site, policies: {site: {public: true, allow: [example.org]}}}\n"
	a := newApartWith(t, "runner_grace: 1s\n", policy, "one")
	ann := a.machinesOf(t, "ann")
	x := ann.start(&skerryv1.InstanceSpec{})
	x.prints("echo 1 >~/f; head -c 20M /dev/zero >~/large", "")
	a.join("two", "")
	a.refuses(x.id+" has not moved: it is running", "runner", "drain", "one", "--migrate", "--deadline", "0s", "--leave-running")
	a.refuses(`no network policy "site"`, "runner", "drain", "one", "--migrate", "--deadline", "0s")
	a.refuses("1 instance ("+x.id+") of ann", "runner", "remove", "one")

	a.restartAfter("one", "cp -a one saved")
	a.join("zed", policy+"store: {max_bytes: 30M}\n")
	a.refuses(`the copy to runner "zed" failed: the instance needs 40`, "runner", "drain", "one", "--migrate", "--deadline", "0s", "--to", "zed")
	a.restartAfter("zed", "sed -i /max_bytes/d zed.yaml")
	operateJSON[skerryv1.DrainRunnerResponse](a, "runner", "drain", "one", "--migrate")
	if size := x.get().DiskBytes; size>>20 != 20 {
		t.Errorf("it shows %d bytes after the move", size)
	}
	x.resume()
	x.prints("echo 2 >>~/f", "")

	// The old runner has the instance again, as after a move that was interrupted before its last step.
	a.restartAfter("one", "mv one moved; mv saved one")
	if list := succeed(t, ann.api().ListInstances, &skerryv1.ListInstancesRequest{}); len(list.Instances) != 1 || list.Total != 1 || list.Instances[0].Runner != "zed" {
		t.Errorf("listed %v", list)
	}
	a.eventually("the surplus copy is deleted", func() bool { return len(a.entries("one/instances")) == 0 })

	operateJSON[skerryv1.UncordonRunnerResponse](a, "runner", "uncordon", "one")
	operateJSON[skerryv1.DrainRunnerResponse](a, "runner", "drain", "zed", "--migrate", "--deadline", "0s")
	x.resume()
	if e := x.prints("cat ~/f", "1\n2\n"); e.Runner != "one" {
		t.Errorf("it ran on %s", e.Runner)
	}
}

func TestI11TheLastCopyOfAMovedInstanceIsAdopted(t *testing.T) {
	t.Parallel()
	a := newApart(t, "runner_grace: 1s\n", "one")
	x := a.machinesOf(t, "ann").start(&skerryv1.InstanceSpec{})
	x.prints("echo 1 >~/f", "")
	x.halt()
	a.restartAfter("one", "cp -a one saved")
	a.join("two", "")
	operateJSON[skerryv1.DrainRunnerResponse](a, "runner", "drain", "one", "--migrate")
	a.lose("two")
	operateJSON[skerryv1.RemoveRunnerResponse](a, "runner", "remove", "two", "--force")

	a.restartAfter("one", "mv one moved; mv saved one")
	operateJSON[skerryv1.UncordonRunnerResponse](a, "runner", "uncordon", "one")
	a.eventually("the restored copy is listed", func() bool {
		return len(succeed(t, x.api().ListInstances, &skerryv1.ListInstancesRequest{}).Instances) == 1
	})
	x.resume()
	x.prints("cat ~/f", "1\n")
}

func TestI11AnInstanceWithOneIDMovesWithinItsTokensScope(t *testing.T) {
	t.Parallel()
	a := newApartWith(t, "", "images: {ids: single}\n", "one", "other")
	a.withoutRoot("one")
	token := succeed(t, a.ca.tok.CreateToken, &skerryv1.CreateTokenRequest{Role: "agent", Subject: "ann", Runners: []string{"one", "two"}}).Secret
	ann := a.machines(t, token)
	x := ann.start(&skerryv1.InstanceSpec{Image: ann.load("app", layeredImage(t))})
	x.prints(changeLayer, "")
	a.refuses("that the agent's tokens allow", "runner", "drain", "one", "--migrate", "--deadline", "0s")
	a.join("two", "")
	if os.Geteuid() == 0 {
		a.refuses("the root mode single and this runner has range", "runner", "drain", "one", "--migrate", "--deadline", "0s")
	}
	a.restartAfter("two", "echo 'images: {ids: single, layer: copy}' >>two.yaml")
	operateJSON[skerryv1.DrainRunnerResponse](a, "runner", "drain", "one", "--migrate")
	x.resume()
	x.prints(showLayer, changedLayer)
}

func TestI11LostInstancesAndImagesAreNamed(t *testing.T) {
	t.Parallel()
	a := newApart(t, "runner_grace: 1s\n", "one", "two")
	ann := a.machinesOf(t, "ann")
	for _, runner := range []string{"one", "two"} {
		ann.owner().upload(runner, "on-"+runner, imagetest.Busybox(t))
		id := succeed(t, ann.api().StartInstance, &skerryv1.StartInstanceRequest{Runner: runner}).Instance.Id
		ann.adopt(id).halt()
		a.eventually("the runner has reported it", func() bool { return a.runnerNamed(runner).GetInstances().GetStopped() == 1 })
		a.refuses("1 instance ("+id+") and 1 named image (on-"+runner+") of ann", "runner", "remove", runner)
	}
	a.restartAfter("two", "mv two lost")
	a.wantInbox(ann.token, "two returned without its data. It had the only copy of your 1 instance and 1 named image (on-two)")

	a.lose("one")
	refuse(t, ann.api().StartInstance, &skerryv1.StartInstanceRequest{Spec: &skerryv1.InstanceSpec{Image: "on-one"}}, problem.RunnerUnreachable, `is only on runner "one"`)
	a.newLeader("two")
	const loss = "1 instance and 1 named image (on-one)"
	a.refuses("1 instances and 1 named images could not move", "runner", "drain", "one", "--migrate", "--deadline", "0s")
	a.refuses(loss+" of ann", "runner", "remove", "one")
	if out, err := a.operate("runner", "remove", "one", "--force"); err != nil || !strings.Contains(out, "lost: "+loss) {
		t.Errorf("%v: %s", err, out)
	}
	a.wantInbox(ann.token, "one was removed. It had the only copy of your "+loss)
}

func TestI11NamedImagesAreReplicated(t *testing.T) {
	t.Parallel()
	a := newApart(t, "runner_grace: 1s\nreplication: {policy: on_commit}\n", "one", "two")
	ann, base := a.machinesOf(t, "ann").owner(), imagetest.Busybox(t)
	await := func(name string, want ...string) {
		t.Helper()
		a.eventually(name+" is "+strings.Join(want, ""), func() bool { return slices.Equal(ann.where(name), want) })
	}
	for _, name := range []string{"app", "deleted"} {
		ann.upload("one", name, base.With(t, imagetest.Text("version", 0o644, name)))
		await(name, name+" on one,two")
	}
	a.crash("two")
	for _, name := range []string{"app", "deleted"} {
		succeed(t, ann.images.DeleteImage, &skerryv1.DeleteImageRequest{Image: name})
	}
	ann.upload("one", "app", base.With(t, imagetest.Text("version", 0o644, "2")))
	a.newLeader("one")
	a.nodes["two"].start()
	await("app", "app on one,two")
	await("deleted")

	a.lose("one")
	operateJSON[skerryv1.RemoveRunnerResponse](a, "runner", "remove", "one")
	ann.want(&skerryv1.RunOptions{Instance: ann.instance("", "app")}, "cat /version", "2")
	a.join("zed", "")
	await("app", "app on two,zed")
}
