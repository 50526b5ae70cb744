package instances

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

//skerry:test quick
func TestInstanceLifecycle(t *testing.T) {
	t.Parallel()
	d := devtest.Shared(t)
	m := d.Machines(t, d.Ready.Token)
	image := imagetest.Busybox(t)
	image.Config.User, image.Config.WorkingDir = "app", "/srv/app"
	start := &skerryv1.StartInstanceRequest{IdempotencyKey: "k", Spec: &skerryv1.InstanceSpec{Image: m.Load("box", image),
		Labels: map[string]string{"run": "7"}, Env: map[string]string{"A": "instance", "B": "instance"}}}
	x := m.Adopt(devtest.Succeed(t, m.API().StartInstance, start).Instance.Id)
	if again := devtest.Succeed(t, m.API().StartInstance, start).Instance; again.Id != x.ID || again.User != "app" || again.Layer == "" {
		t.Errorf("the same key gave %v", again)
	}
	o := &skerryv1.RunOptions{Instance: x.ID, Env: map[string]string{"B": "command"}, IdempotencyKey: "once"}
	e := m.Client().Prints(t, o, "echo $USER $PWD $IMAGE $A $B; false; true", "app /srv/app busybox instance command\n")
	if e.Workspace != "" || e.Command.Instance != x.ID || e.Command.User != "app" {
		t.Errorf("%v", e)
	}
	m.Client().Prints(t, &skerryv1.RunOptions{Instance: x.ID, User: "root", Cwd: "/etc"}, "echo kept >motd; sleep 1000 &", "")

	devtest.Succeed(t, m.API().PauseInstance, &skerryv1.PauseInstanceRequest{InstanceId: x.ID})
	m.Client().WantOptionError(t, x.Options(), "options.instance", "is paused; resume it")
	x.Resume()
	x.Prints("pidof sleep | wc -w", "1\n")

	fork := m.Adopt(devtest.Succeed(t, m.API().ForkInstance, &skerryv1.ForkInstanceRequest{InstanceId: x.ID, Labels: map[string]string{"copy": "1"}}).Instances[0].Id)
	fork.Prints("cat /etc/motd; pidof sleep | wc -w; echo $USER $A", "kept\n0\napp instance\n")
	x.Prints("grep -c 'State:.S' /proc/$(pidof sleep)/status", "1\n")
	if list := devtest.Succeed(t, m.API().ListInstances, &skerryv1.ListInstancesRequest{Labels: map[string]string{"run": "7", "copy": "1"}}); len(list.Instances) != 1 || list.Instances[0].Id != fork.ID {
		t.Errorf("%v", list)
	}

	devtest.Succeed(t, m.API().UpdateInstance, &skerryv1.UpdateInstanceRequest{InstanceId: x.ID, TimeoutS: 1})
	x.AwaitState(skerryv1.InstanceStopped, "its timeout passed")
	if repeated := m.Client().Start(t, "echo $USER $PWD $IMAGE $A $B; false; true", o); repeated.Id != e.Id {
		t.Errorf("the command's key gave %v", repeated)
	}
	devtest.Succeed(t, m.API().SnapshotInstance, &skerryv1.SnapshotInstanceRequest{InstanceId: x.ID, Name: "stopped"})
	x.Resume()
	x.Prints("cat /etc/motd; pidof sleep | wc -w", "kept\n0\n")

	brief := m.Start(&skerryv1.InstanceSpec{Image: "stopped", Ephemeral: true})
	running := m.Client().Start(t, "cat /etc/motd; sleep 1000", brief.Options()).Id
	d.Eventually("the command runs", func() bool { return m.Client().Log(t, running, "") == "kept\n" })
	devtest.Succeed(t, m.API().StopInstance, &skerryv1.StopInstanceRequest{InstanceId: brief.ID, Reason: "enough"})
	if e := m.Client().Wait(t, running); e.State != skerryv1.StateCancelled || !strings.Contains(e.Verdict.Detail, "the instance stopped: enough") {
		t.Errorf("%v", e)
	}
	d.Eventually("the ephemeral instance is deleted", func() bool {
		_, err := m.API().GetInstance(t.Context(), connect.NewRequest(&skerryv1.GetInstanceRequest{InstanceId: brief.ID}))
		return connect.CodeOf(err) == connect.CodeNotFound
	})
}

func TestInstanceRequestsAreChecked(t *testing.T) {
	t.Parallel()
	d := devtest.Shared(t)
	m := d.Machines(t, d.Ready.Token)
	for field, spec := range map[string]*skerryv1.InstanceSpec{
		"spec.workdir": {Workdir: "app"}, "spec.user": {User: "root"}, "spec.disk": {Disk: "lots"}, "spec.memory": {Memory: "1"},
		"spec.labels": {Labels: map[string]string{"": "x"}}, "spec.timeoutS": {TimeoutS: 1 << 30}, "spec.env": {Env: map[string]string{"A=B": ""}},
		"spec.image": {Image: "registry.example/not/allowed"}, "spec.sudoUser": {SudoUser: "../x"},
	} {
		_, err := m.API().StartInstance(t.Context(), connect.NewRequest(&skerryv1.StartInstanceRequest{Spec: spec}))
		if p := problem.Of(err); !strings.HasPrefix(p.GetField(), field) || p.GetRemedy() == "" {
			t.Errorf("%v: %v", spec, err)
		}
	}
	unknown := devtest.Succeed(t, m.API().StartInstance, &skerryv1.StartInstanceRequest{Spec: &skerryv1.InstanceSpec{Image: m.Load("box", imagetest.Busybox(t)), User: "ann"}})
	m.Adopt(unknown.Instance.Id).AwaitState(skerryv1.InstanceFailed, `there is no user "ann"`)
	x := m.Start(nil)
	for field, o := range map[string]*skerryv1.RunOptions{"options.network": {Network: "none"}, "options.memory": {Memory: "1G"}, "options.user": {User: "a b"}} {
		o.Instance = x.ID
		m.Client().WantOptionError(t, o, field, "")
	}
	m.Client().WantOptionError(t, &skerryv1.RunOptions{User: "root"}, "options.user", "set options.instance")
	e := m.Client().Wait(t, m.Client().Start(t, "true", &skerryv1.RunOptions{Instance: x.ID, User: "root"}).Id)
	if e.Verdict.Kind != skerryv1.VerdictStartFailed || !strings.Contains(e.Verdict.Detail, "start one from an image") {
		t.Errorf("%v", e.Verdict)
	}
	e = m.Client().Wait(t, m.Client().Start(t, "true", &skerryv1.RunOptions{Instance: x.ID, Cwd: "/srv/none"}).Id)
	if !strings.Contains(e.Verdict.Detail, `"/srv/none": no such file`) {
		t.Errorf("%v", e.Verdict)
	}
	if e := m.Client().Wait(t, m.Client().Start(t, "touch /usr/x", x.Options()).Id); !strings.Contains(e.Verdict.Hint, "start an instance from an image") {
		t.Errorf("%v", e.Verdict)
	}
}

func TestInstanceMountsTheWorkspaceAndAVolume(t *testing.T) {
	t.Parallel()
	volume := t.TempDir()
	devtest.WriteFile(t, filepath.Join(volume, "reference"), "data\n")
	if err := os.Chmod(filepath.Join(volume, "reference"), 0o644); err != nil {
		t.Fatal(err)
	}
	m := devtest.NewMachines(t, fmt.Sprintf("volumes: {ref: {path: %q, projects: ['*']}}\n", volume))
	c := m.Client()
	c.Write(t, "input", "from the API\n")
	image := imagetest.Busybox(t)
	image.Config.User = "app" // who could not enter the workspace
	x := m.Start(&skerryv1.InstanceSpec{Image: m.Load("box", image), Workspace: true, Volumes: []string{"ref"}})
	e := x.Prints("cat input /data/ref/reference; mkdir -m 700 out; echo 1 >out/result; chown -R app out", "from the API\ndata\n")
	if c.Read(t, "out/result") != "1\n" || e.Workspace == "" || e.Snapshot == nil {
		t.Errorf("%v", e)
	}
	c.Prints(t, nil, "echo 2 >>out/result; cat out/result", "1\n2\n") // not blocked, and the files are the agent's
	x.Prints("(trap 'echo last >goodbye; exit' TERM; : >/ready; while sleep 0.1; do :; done; sleep 1) & until [ -e /ready ]; do sleep 0.01; done", "")
	devtest.Succeed(t, m.API().StopInstance, &skerryv1.StopInstanceRequest{InstanceId: x.ID})
	if got := c.Read(t, "goodbye"); got != "last\n" {
		t.Errorf("after the stop: %q", got)
	}
	c.RestoreSnapshot(t, e.Snapshot.Digest)
	x.Resume()
	x.Prints("ls; cat out/result", "input\nout\n1\n")
}

func TestInstanceMountsAnEnvironment(t *testing.T) {
	t.Parallel()
	d := devtest.Shared(t)
	m := d.Machines(t, d.Ready.Token)
	k := &devtest.Keeper{Client: m.Client(), T: t, Env: rpc.NewEnvironmentServiceClient(m.HTTP())}
	k.Ended(devtest.Succeed(t, k.Env.CreateEnvironment, &skerryv1.CreateEnvironmentRequest{Name: "science", Language: "python"}).Revision)
	m.Start(&skerryv1.InstanceSpec{EnvironmentId: "science"}).Prints("python -c 'import sys; print(sys.prefix)'", "/opt/env\n")
	m.Start(&skerryv1.InstanceSpec{EnvironmentId: "science", Image: m.Load("box", imagetest.Busybox(t))}).
		Prints("ls /opt/env/pyvenv.cfg; echo ${PATH%%:*}; touch /opt/env/x 2>/dev/null || echo read-only", "/opt/env/pyvenv.cfg\n/opt/env/bin\nread-only\n")
}

// The daemon has no subuid range and a strict umask, and its programs are replaced while the instance runs.
func TestInstanceOfAnOrdinaryUser(t *testing.T) {
	t.Parallel()
	d := devtest.NewSingleIDDev(t, []string{"prlimit", "--memlock=4096:65536"}, "--fake-npus", "1")
	m := d.Machines(t, d.Ready.Token)
	x := m.Start(&skerryv1.InstanceSpec{Image: m.Load("box", imagetest.Busybox(t)), Workspace: true})
	if in := x.Get(); in.RootMode != "single" {
		t.Errorf("%v", in)
	}
	x.Prints("ulimit -l", "64\n")
	x.Prints("id -u; umask; echo made >/etc/made; chown app /etc/made && cp /etc/made out; sleep 1000 &", "0\n0022\n")
	d.Stop()
	d.Start()
	m.Client().Prints(t, &skerryv1.RunOptions{Instance: x.ID, Npu: 1}, "cat /etc/made out; ls /dev | grep npu", "made\nmade\nfakenpu0\n")
	x.Prints("pidof sleep | wc -w", "1\n")
	m.Adopt(devtest.Succeed(t, m.API().ForkInstance, &skerryv1.ForkInstanceRequest{InstanceId: x.ID}).Instances[0].Id).Prints("cat /etc/made", "made\n")
	sudoer := m.Start(&skerryv1.InstanceSpec{Image: "box", SudoUser: "ann", User: "ann"})
	devtest.Succeed(t, m.Files().WriteInstanceFile, &skerryv1.WriteInstanceFileRequest{InstanceId: sudoer.ID, Path: "~/d/f", Data: []byte("x"), AsRoot: true, Attributes: map[string]string{"k": "v"}})
	sudoer.Prints("sudo -u app cat /home/ann/d/f", "x")
	if got, err := x.Download(&skerryv1.DownloadInstanceFileRequest{Path: "/etc/made"}); got != m.Client().Read(t, "out") {
		t.Errorf("%q, %v", got, err)
	}
}

func TestI8InstanceHoldsADeviceForOneCommand(t *testing.T) {
	t.Parallel()
	m := devtest.NewMachines(t, "{}", "--fake-npus", "1")
	c, image := m.Client(), m.Load("box", imagetest.Busybox(t))
	a, b := m.Start(&skerryv1.InstanceSpec{Image: image, Env: map[string]string{"A": "1"}}), m.Start(nil)
	a.Prints("mkdir /www; echo served >/www/index.html; httpd -p 80 -h /www", "")
	holder := c.Start(t, "setsid sleep 1000 <>/dev/fakenpu0 & wget -qO- 127.0.0.1; echo $A $USER; until [ -e /tmp/go ]; do sleep 0.02; done; : >/tmp/done",
		&skerryv1.RunOptions{Instance: a.ID, Npu: 1, User: "app"}).Id
	m.D.Eventually("the first command has the device", func() bool { return c.Log(t, holder, "") == "served\n1 app\n" })
	waiter := c.Start(t, "ls /dev | grep npu", &skerryv1.RunOptions{Instance: b.ID, Npu: 1}).Id
	m.D.Eventually("the second waits for it", func() bool { return c.Get(t, waiter).WaitingFor != "" })
	devtest.Refuse(t, m.API().SnapshotInstance, &skerryv1.SnapshotInstanceRequest{InstanceId: a.ID}, problem.WorkspaceBusy, holder)
	a.Prints("ls /dev | grep -c npu; : >/tmp/go", "0\n")
	if e := c.Wait(t, holder); len(e.Devices) != 1 || e.Verdict.LeftoverProcesses != 1 {
		t.Errorf("%v", e)
	}
	if e := c.Wait(t, waiter); e.Stdout.GetText() != "fakenpu0\n" {
		t.Errorf("%v", e)
	}
	a.Prints("ls /tmp/done; pidof sleep | wc -w", "/tmp/done\n0\n")

	holder = c.Start(t, "echo up; sleep 1000", &skerryv1.RunOptions{Instance: a.ID, Npu: 1}).Id
	m.D.Eventually("the third command runs", func() bool { return c.Log(t, holder, "") != "" })
	devtest.Succeed(t, m.API().DeleteInstance, &skerryv1.DeleteInstanceRequest{InstanceId: a.ID})
	devtest.WantState(t, c.Wait(t, holder), "cancelled", "cancelled")
	c.Prints(t, &skerryv1.RunOptions{Instance: b.ID, Npu: 1}, "echo free", "free\n")
}

func TestI7InstanceNetworkAndTenancy(t *testing.T) {
	t.Parallel()
	address := devtest.Page(t)
	d := devtest.NewNetworkDev(t, address)
	token := func(agent string, networks ...string) devtest.Machines {
		return d.Machines(t, devtest.Succeed(t, d.Admin().Tokens.CreateToken, &skerryv1.CreateTokenRequest{Subject: agent, NetworkPolicies: networks}).Secret)
	}
	ann, narrow, ben := token("ann", "web"), token("ann"), token("ben", "web")
	x := ann.Start(&skerryv1.InstanceSpec{Image: ann.Load("box", imagetest.Busybox(t)), Network: "web"})
	get := "wget -qO- http://" + address + " 2>&1 | grep -o 'the page\\|403\\|(.*)'"
	x.Prints(get+"; env -i /bin/sh -c '. /etc/profile.d/skerry.sh; echo $https_proxy'", "the page\nhttp://127.0.0.1:3128\n")
	devtest.Succeed(t, ann.API().UpdateInstance, &skerryv1.UpdateInstanceRequest{InstanceId: x.ID, NetworkFilter: &skerryv1.NetworkFilter{}})
	x.Prints(get, "403\n(not_allowed)\n")
	d.Kill()
	d.Start()
	x.Prints(get, "403\n(not_allowed)\n")
	devtest.Refuse(t, narrow.API().UpdateInstance, &skerryv1.UpdateInstanceRequest{InstanceId: x.ID, ClearNetworkFilter: true}, problem.PermissionDenied, `"web"`)
	devtest.Refuse(t, narrow.Client().Executions.RunShell, &skerryv1.RunShellRequest{Command: get, Options: x.Options()}, problem.PermissionDenied, `"web"`)
	devtest.Refuse(t, narrow.Files().WriteInstanceFile, &skerryv1.WriteInstanceFileRequest{InstanceId: x.ID, Path: "/x"}, problem.PermissionDenied, `"web"`)
	devtest.Succeed(t, ann.API().UpdateInstance, &skerryv1.UpdateInstanceRequest{InstanceId: x.ID, ClearNetworkFilter: true})
	e := x.Prints(get+"; echo secret >/etc/secret; httpd -p 80", "the page\n")

	devtest.Refuse(t, ben.API().GetInstance, &skerryv1.GetInstanceRequest{InstanceId: x.ID}, problem.NotFound, "no such instance")
	devtest.Refuse(t, ben.API().DeleteInstance, &skerryv1.DeleteInstanceRequest{InstanceId: x.ID}, problem.NotFound, "no such instance")
	devtest.Refuse(t, ben.API().ForkInstance, &skerryv1.ForkInstanceRequest{InstanceId: x.ID}, problem.NotFound, "no such instance")
	devtest.Refuse(t, ben.Files().ListInstanceFiles, &skerryv1.ListInstanceFilesRequest{InstanceId: x.ID, Path: "/"}, problem.NotFound, "no such instance")
	devtest.Refuse(t, ben.Client().Executions.RunShell, &skerryv1.RunShellRequest{Command: "true", Options: x.Options()}, problem.NotFound, "no such instance")
	devtest.Refuse(t, ben.Client().Executions.GetExecution, &skerryv1.GetExecutionRequest{ExecutionId: e.Id}, problem.NotFound, "no such execution")
	// The same image is unpacked once, and both roots are the same host user.
	other := ben.Start(&skerryv1.InstanceSpec{Image: ben.Load("box", imagetest.Busybox(t))})
	other.Prints("ls /etc/secret 2>/dev/null; pidof httpd; httpd -p 80 && echo own port", "own port\n")
	if list := devtest.Succeed(t, ben.API().ListInstances, &skerryv1.ListInstancesRequest{}); len(list.Instances) != 1 {
		t.Errorf("%v", list)
	}
}

//skerry:test exempt=cold: it inspects the result of a pull by its own runner
func TestCommandInAStoredImage(t *testing.T) {
	t.Parallel()
	registry := imagetest.StartRegistry(t, false)
	name := registry.Push(t, "tools:1", imagetest.Bash(t))
	m := devtest.NewMachines(t, registry.Config(), "--fake-npus", "1")
	c := m.Client()
	c.Prints(t, &skerryv1.RunOptions{Image: name, Npu: 1}, "echo $IMAGE $(id -un) $(ls /dev | grep npu) | tee out; touch /etc/x 2>/dev/null || echo read-only", "busybox agent fakenpu0\nread-only\n")
	if got := c.Read(t, "out"); got != "busybox agent fakenpu0\n" {
		t.Errorf("%q", got)
	}
	c.WantOptionError(t, &skerryv1.RunOptions{Image: "registry.example/other"}, "options.image", "")
	if e := c.Wait(t, c.Start(t, "true", &skerryv1.RunOptions{Image: registry.Host + "/none:1"}).Id); e.Verdict.Kind != skerryv1.VerdictStartFailed || !strings.Contains(e.Verdict.Detail, "does not have the image") {
		t.Errorf("%v", e.Verdict)
	}
}
