package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/internal/imagetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

func TestInstanceLifecycle(t *testing.T) {
	t.Parallel()
	d := sharedDev(t)
	m := d.machines(t, d.ready.Token)
	image := imagetest.Busybox(t)
	image.Config.User, image.Config.WorkingDir = "app", "/srv/app"
	start := &skerryv1.StartInstanceRequest{IdempotencyKey: "k", Spec: &skerryv1.InstanceSpec{Image: m.load("box", image),
		Labels: map[string]string{"run": "7"}, Env: map[string]string{"A": "instance", "B": "instance"}}}
	x := m.adopt(succeed(t, m.api().StartInstance, start).Instance.Id)
	if again := succeed(t, m.api().StartInstance, start).Instance; again.Id != x.id || again.User != "app" || again.Layer == "" {
		t.Errorf("the same key gave %v", again)
	}
	o := &skerryv1.RunOptions{Instance: x.id, Env: map[string]string{"B": "command"}, IdempotencyKey: "once"}
	e := m.client().prints(t, o, "echo $USER $PWD $IMAGE $A $B; false; true", "app /srv/app busybox instance command\n")
	if e.Workspace != "" || e.Command.Instance != x.id || e.Command.User != "app" {
		t.Errorf("%v", e)
	}
	m.client().prints(t, &skerryv1.RunOptions{Instance: x.id, User: "root", Cwd: "/etc"}, "echo kept >motd; sleep 1000 &", "")

	succeed(t, m.api().PauseInstance, &skerryv1.PauseInstanceRequest{InstanceId: x.id})
	m.client().wantOptionError(t, x.options(), "options.instance", "is paused; resume it")
	x.resume()
	x.prints("pidof sleep | wc -w", "1\n")

	fork := m.adopt(succeed(t, m.api().ForkInstance, &skerryv1.ForkInstanceRequest{InstanceId: x.id, Labels: map[string]string{"copy": "1"}}).Instances[0].Id)
	fork.prints("cat /etc/motd; pidof sleep | wc -w; echo $USER $A", "kept\n0\napp instance\n")
	x.prints("grep -c 'State:.S' /proc/$(pidof sleep)/status", "1\n")
	if list := succeed(t, m.api().ListInstances, &skerryv1.ListInstancesRequest{Labels: map[string]string{"run": "7", "copy": "1"}}); len(list.Instances) != 1 || list.Instances[0].Id != fork.id {
		t.Errorf("%v", list)
	}

	succeed(t, m.api().UpdateInstance, &skerryv1.UpdateInstanceRequest{InstanceId: x.id, TimeoutS: 1})
	x.awaitState(skerryv1.InstanceStopped, "its timeout passed")
	if repeated := m.client().start(t, "echo $USER $PWD $IMAGE $A $B; false; true", o); repeated.Id != e.Id {
		t.Errorf("the command's key gave %v", repeated)
	}
	succeed(t, m.api().SnapshotInstance, &skerryv1.SnapshotInstanceRequest{InstanceId: x.id, Name: "stopped"})
	x.resume()
	x.prints("cat /etc/motd; pidof sleep | wc -w", "kept\n0\n")

	brief := m.start(&skerryv1.InstanceSpec{Image: "stopped", Ephemeral: true})
	running := m.client().start(t, "cat /etc/motd; sleep 1000", brief.options()).Id
	d.eventually("the command runs", func() bool { return m.client().log(t, running, "") == "kept\n" })
	succeed(t, m.api().StopInstance, &skerryv1.StopInstanceRequest{InstanceId: brief.id, Reason: "enough"})
	if e := m.client().wait(t, running); e.State != skerryv1.StateCancelled || !strings.Contains(e.Verdict.Detail, "the instance stopped: enough") {
		t.Errorf("%v", e)
	}
	d.eventually("the ephemeral instance is deleted", func() bool {
		_, err := m.api().GetInstance(t.Context(), connect.NewRequest(&skerryv1.GetInstanceRequest{InstanceId: brief.id}))
		return connect.CodeOf(err) == connect.CodeNotFound
	})
}

func TestInstanceRequestsAreChecked(t *testing.T) {
	t.Parallel()
	d := sharedDev(t)
	m := d.machines(t, d.ready.Token)
	for field, spec := range map[string]*skerryv1.InstanceSpec{
		"spec.workdir": {Workdir: "app"}, "spec.user": {User: "root"}, "spec.disk": {Disk: "lots"}, "spec.memory": {Memory: "1"},
		"spec.labels": {Labels: map[string]string{"": "x"}}, "spec.timeoutS": {TimeoutS: 1 << 30}, "spec.env": {Env: map[string]string{"A=B": ""}},
		"spec.image": {Image: "registry.example/not/allowed"}, "spec.sudoUser": {SudoUser: "../x"},
	} {
		_, err := m.api().StartInstance(t.Context(), connect.NewRequest(&skerryv1.StartInstanceRequest{Spec: spec}))
		if p := problem.Of(err); !strings.HasPrefix(p.GetField(), field) || p.GetRemedy() == "" {
			t.Errorf("%v: %v", spec, err)
		}
	}
	unknown := succeed(t, m.api().StartInstance, &skerryv1.StartInstanceRequest{Spec: &skerryv1.InstanceSpec{Image: m.load("box", imagetest.Busybox(t)), User: "ann"}})
	m.adopt(unknown.Instance.Id).awaitState(skerryv1.InstanceFailed, `there is no user "ann"`)
	x := m.start(nil)
	for field, o := range map[string]*skerryv1.RunOptions{"options.network": {Network: "none"}, "options.memory": {Memory: "1G"}, "options.user": {User: "a b"}} {
		o.Instance = x.id
		m.client().wantOptionError(t, o, field, "")
	}
	m.client().wantOptionError(t, &skerryv1.RunOptions{User: "root"}, "options.user", "set options.instance")
	e := m.client().wait(t, m.client().start(t, "true", &skerryv1.RunOptions{Instance: x.id, User: "root"}).Id)
	if e.Verdict.Kind != skerryv1.VerdictStartFailed || !strings.Contains(e.Verdict.Detail, "start one from an image") {
		t.Errorf("%v", e.Verdict)
	}
	e = m.client().wait(t, m.client().start(t, "true", &skerryv1.RunOptions{Instance: x.id, Cwd: "/srv/none"}).Id)
	if !strings.Contains(e.Verdict.Detail, `"/srv/none": no such file`) {
		t.Errorf("%v", e.Verdict)
	}
	if e := m.client().wait(t, m.client().start(t, "touch /usr/x", x.options()).Id); !strings.Contains(e.Verdict.Hint, "start an instance from an image") {
		t.Errorf("%v", e.Verdict)
	}
}

func TestInstanceMountsTheWorkspaceAndAVolume(t *testing.T) {
	t.Parallel()
	volume := t.TempDir()
	writeFile(t, filepath.Join(volume, "reference"), "data\n")
	if err := os.Chmod(filepath.Join(volume, "reference"), 0o644); err != nil {
		t.Fatal(err)
	}
	m := newMachines(t, fmt.Sprintf("volumes: {ref: {path: %q, projects: ['*']}}\n", volume))
	c := m.client()
	c.write(t, "input", "from the API\n")
	image := imagetest.Busybox(t)
	image.Config.User = "app" // who could not enter the workspace
	x := m.start(&skerryv1.InstanceSpec{Image: m.load("box", image), Workspace: true, Volumes: []string{"ref"}})
	e := x.prints("cat input /data/ref/reference; mkdir -m 700 out; echo 1 >out/result; chown -R app out", "from the API\ndata\n")
	if c.read(t, "out/result") != "1\n" || e.Workspace == "" || e.Snapshot == nil {
		t.Errorf("%v", e)
	}
	c.prints(t, nil, "echo 2 >>out/result; cat out/result", "1\n2\n") // not blocked, and the files are the agent's
	x.prints("(trap 'echo last >goodbye; exit' TERM; : >/ready; while sleep 0.1; do :; done; sleep 1) & until [ -e /ready ]; do sleep 0.01; done", "")
	succeed(t, m.api().StopInstance, &skerryv1.StopInstanceRequest{InstanceId: x.id})
	if got := c.read(t, "goodbye"); got != "last\n" {
		t.Errorf("after the stop: %q", got)
	}
	c.restoreSnapshot(t, e.Snapshot.Digest)
	x.resume()
	x.prints("ls; cat out/result", "input\nout\n1\n")
}

func TestInstanceMountsAnEnvironment(t *testing.T) {
	t.Parallel()
	d := sharedDev(t)
	m := d.machines(t, d.ready.Token)
	k := &keeper{m.client(), t, rpc.NewEnvironmentServiceClient(m.http())}
	k.ended(succeed(t, k.env.CreateEnvironment, &skerryv1.CreateEnvironmentRequest{Name: "science", Language: "python"}).Revision)
	m.start(&skerryv1.InstanceSpec{EnvironmentId: "science"}).prints("python -c 'import sys; print(sys.prefix)'", "/opt/env\n")
	m.start(&skerryv1.InstanceSpec{EnvironmentId: "science", Image: m.load("box", imagetest.Busybox(t))}).
		prints("ls /opt/env/pyvenv.cfg; echo ${PATH%%:*}; touch /opt/env/x 2>/dev/null || echo read-only", "/opt/env/pyvenv.cfg\n/opt/env/bin\nread-only\n")
}

const ordinaryUID = 54377

// newSingleIDDev starts a daemon that is not root and has no subuid range.
func newSingleIDDev(t *testing.T, wrapper []string, args ...string) *dev {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("not root: all tests run as an ordinary user already")
	}
	dir, err := os.MkdirTemp("", "ordinary")
	if err != nil {
		t.Fatal(err)
	}
	install := fmt.Sprintf(`cp --remove-destination "${1%%/*}"/skerry "${1%%/*}"/skerry-dev "${1%%/*}"/runnerd-shim "$0" && chown %[1]d "$0" && shift && umask 077 &&
		exec setpriv --reuid %[1]d --regid %[1]d --clear-groups "$0/skerry" "$@"`, ordinaryUID)
	d := &dev{t: t, dir: dir, wrapper: append(wrapper, "sh", "-c", install, dir), args: args}
	t.Cleanup(func() { d.kill(); d.removeData(dir) })
	d.start()
	return d
}

// The daemon has no subuid range and a strict umask, and its programs are replaced while the instance runs.
func TestInstanceOfAnOrdinaryUser(t *testing.T) {
	t.Parallel()
	d := newSingleIDDev(t, []string{"prlimit", "--memlock=4096:65536"}, "--fake-npus", "1")
	m := d.machines(t, d.ready.Token)
	x := m.start(&skerryv1.InstanceSpec{Image: m.load("box", imagetest.Busybox(t)), Workspace: true})
	if in := x.get(); in.RootMode != "single" {
		t.Errorf("%v", in)
	}
	x.prints("ulimit -l", "64\n")
	x.prints("id -u; umask; echo made >/etc/made; chown app /etc/made && cp /etc/made out; sleep 1000 &", "0\n0022\n")
	d.stop()
	d.start()
	m.client().prints(t, &skerryv1.RunOptions{Instance: x.id, Npu: 1}, "cat /etc/made out; ls /dev | grep npu", "made\nmade\nfakenpu0\n")
	x.prints("pidof sleep | wc -w", "1\n")
	m.adopt(succeed(t, m.api().ForkInstance, &skerryv1.ForkInstanceRequest{InstanceId: x.id}).Instances[0].Id).prints("cat /etc/made", "made\n")
	sudoer := m.start(&skerryv1.InstanceSpec{Image: "box", SudoUser: "ann", User: "ann"})
	succeed(t, m.files().WriteInstanceFile, &skerryv1.WriteInstanceFileRequest{InstanceId: sudoer.id, Path: "~/d/f", Data: []byte("x"), AsRoot: true, Attributes: map[string]string{"k": "v"}})
	sudoer.prints("sudo -u app cat /home/ann/d/f", "x")
	if got, err := x.download(&skerryv1.DownloadInstanceFileRequest{Path: "/etc/made"}); got != m.client().read(t, "out") {
		t.Errorf("%q, %v", got, err)
	}
}

func TestI8InstanceHoldsADeviceForOneCommand(t *testing.T) {
	t.Parallel()
	m := newMachines(t, "{}", "--fake-npus", "1")
	c, image := m.client(), m.load("box", imagetest.Busybox(t))
	a, b := m.start(&skerryv1.InstanceSpec{Image: image, Env: map[string]string{"A": "1"}}), m.start(nil)
	a.prints("mkdir /www; echo served >/www/index.html; httpd -p 80 -h /www", "")
	holder := c.start(t, "setsid sleep 1000 <>/dev/fakenpu0 & wget -qO- 127.0.0.1; echo $A $USER; until [ -e /tmp/go ]; do sleep 0.02; done; : >/tmp/done",
		&skerryv1.RunOptions{Instance: a.id, Npu: 1, User: "app"}).Id
	m.d.eventually("the first command has the device", func() bool { return c.log(t, holder, "") == "served\n1 app\n" })
	waiter := c.start(t, "ls /dev | grep npu", &skerryv1.RunOptions{Instance: b.id, Npu: 1}).Id
	m.d.eventually("the second waits for it", func() bool { return c.get(t, waiter).WaitingFor != "" })
	refuse(t, m.api().SnapshotInstance, &skerryv1.SnapshotInstanceRequest{InstanceId: a.id}, problem.WorkspaceBusy, holder)
	a.prints("ls /dev | grep -c npu; : >/tmp/go", "0\n")
	if e := c.wait(t, holder); len(e.Devices) != 1 || e.Verdict.LeftoverProcesses != 1 {
		t.Errorf("%v", e)
	}
	if e := c.wait(t, waiter); e.Stdout.GetText() != "fakenpu0\n" {
		t.Errorf("%v", e)
	}
	a.prints("ls /tmp/done; pidof sleep | wc -w", "/tmp/done\n0\n")

	holder = c.start(t, "echo up; sleep 1000", &skerryv1.RunOptions{Instance: a.id, Npu: 1}).Id
	m.d.eventually("the third command runs", func() bool { return c.log(t, holder, "") != "" })
	succeed(t, m.api().DeleteInstance, &skerryv1.DeleteInstanceRequest{InstanceId: a.id})
	wantState(t, c.wait(t, holder), "cancelled", "cancelled")
	c.prints(t, &skerryv1.RunOptions{Instance: b.id, Npu: 1}, "echo free", "free\n")
}

func TestI7InstanceNetworkAndTenancy(t *testing.T) {
	t.Parallel()
	address := page(t)
	d := newNetworkDev(t, address)
	token := func(agent string, networks ...string) machines {
		return d.machines(t, succeed(t, d.admin().tok.CreateToken, &skerryv1.CreateTokenRequest{Subject: agent, NetworkPolicies: networks}).Secret)
	}
	ann, narrow, ben := token("ann", "web"), token("ann"), token("ben", "web")
	x := ann.start(&skerryv1.InstanceSpec{Image: ann.load("box", imagetest.Busybox(t)), Network: "web"})
	get := "wget -qO- http://" + address + " 2>&1 | grep -o 'the page\\|403\\|(.*)'"
	x.prints(get+"; env -i /bin/sh -c '. /etc/profile.d/skerry.sh; echo $https_proxy'", "the page\nhttp://127.0.0.1:3128\n")
	succeed(t, ann.api().UpdateInstance, &skerryv1.UpdateInstanceRequest{InstanceId: x.id, NetworkFilter: &skerryv1.NetworkFilter{}})
	x.prints(get, "403\n(not_allowed)\n")
	d.kill()
	d.start()
	x.prints(get, "403\n(not_allowed)\n")
	refuse(t, narrow.api().UpdateInstance, &skerryv1.UpdateInstanceRequest{InstanceId: x.id, ClearNetworkFilter: true}, problem.PermissionDenied, `"web"`)
	refuse(t, narrow.client().ex.RunShell, &skerryv1.RunShellRequest{Command: get, Options: x.options()}, problem.PermissionDenied, `"web"`)
	refuse(t, narrow.files().WriteInstanceFile, &skerryv1.WriteInstanceFileRequest{InstanceId: x.id, Path: "/x"}, problem.PermissionDenied, `"web"`)
	succeed(t, ann.api().UpdateInstance, &skerryv1.UpdateInstanceRequest{InstanceId: x.id, ClearNetworkFilter: true})
	e := x.prints(get+"; echo secret >/etc/secret; httpd -p 80", "the page\n")

	refuse(t, ben.api().GetInstance, &skerryv1.GetInstanceRequest{InstanceId: x.id}, problem.NotFound, "no such instance")
	refuse(t, ben.api().DeleteInstance, &skerryv1.DeleteInstanceRequest{InstanceId: x.id}, problem.NotFound, "no such instance")
	refuse(t, ben.api().ForkInstance, &skerryv1.ForkInstanceRequest{InstanceId: x.id}, problem.NotFound, "no such instance")
	refuse(t, ben.files().ListInstanceFiles, &skerryv1.ListInstanceFilesRequest{InstanceId: x.id, Path: "/"}, problem.NotFound, "no such instance")
	refuse(t, ben.client().ex.RunShell, &skerryv1.RunShellRequest{Command: "true", Options: x.options()}, problem.NotFound, "no such instance")
	refuse(t, ben.client().ex.GetExecution, &skerryv1.GetExecutionRequest{ExecutionId: e.Id}, problem.NotFound, "no such execution")
	// The same image is unpacked once, and both roots are the same host user.
	other := ben.start(&skerryv1.InstanceSpec{Image: ben.load("box", imagetest.Busybox(t))})
	other.prints("ls /etc/secret 2>/dev/null; pidof httpd; httpd -p 80 && echo own port", "own port\n")
	if list := succeed(t, ben.api().ListInstances, &skerryv1.ListInstancesRequest{}); len(list.Instances) != 1 {
		t.Errorf("%v", list)
	}
}

func TestCommandInAStoredImage(t *testing.T) {
	t.Parallel()
	registry := imagetest.StartRegistry(t, false)
	name := registry.Push(t, "tools:1", imagetest.Bash(t))
	m := newMachines(t, registry.Config(), "--fake-npus", "1")
	c := m.client()
	c.prints(t, &skerryv1.RunOptions{Image: name, Npu: 1}, "echo $IMAGE $(id -un) $(ls /dev | grep npu) | tee out; touch /etc/x 2>/dev/null || echo read-only", "busybox agent fakenpu0\nread-only\n")
	if got := c.read(t, "out"); got != "busybox agent fakenpu0\n" {
		t.Errorf("%q", got)
	}
	c.wantOptionError(t, &skerryv1.RunOptions{Image: "registry.example/other"}, "options.image", "")
	if e := c.wait(t, c.start(t, "true", &skerryv1.RunOptions{Image: registry.Host + "/none:1"}).Id); e.Verdict.Kind != skerryv1.VerdictStartFailed || !strings.Contains(e.Verdict.Detail, "does not have the image") {
		t.Errorf("%v", e.Verdict)
	}
}
