package executions

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const containerdTier = "containerd-userns+seccomp+cgroup+uid"

func TestContainerdExecutions(t *testing.T) {
	t.Parallel()
	address := devtest.Page(t)
	d, ctrd := devtest.NewContainerdDev(t, fmt.Sprintf("network: {policies: {docs: {allow: [%q], public: true}}}\nlimits: {memory: 128MiB}\n", address))
	c := d.Admin()
	devtest.Refuse(t, d.Machines(t, d.Ready.Token).API().StartInstance, &skerryv1.StartInstanceRequest{Runner: "local"}, problem.Unsupported, "bubblewrap")
	e := c.Sh(t, "id -un; hostname; echo made > made; exit 3")
	devtest.WantState(t, e, "failed", "exited")
	if e.Backend != "containerd" || e.Tier != containerdTier || e.Verdict.GetExitCode() != 3 || e.Stdout.Text != "agent\nskerry\n" || strings.Join(e.Changes.Created, "") != "made" {
		t.Fatalf("record %v", e)
	}
	for _, tier := range []string{containerdTier, "bwrap-userns+seccomp+cgroup"} {
		devtest.WantState(t, c.Wait(t, c.Start(t, "true", &skerryv1.RunOptions{RequireTier: tier}).Id), "completed", "exited")
	}
	_, err := c.Executions.RunShell(t.Context(), connect.NewRequest(&skerryv1.RunShellRequest{Command: "true", Options: &skerryv1.RunOptions{RequireTier: "containerd-vm"}}))
	if connect.CodeOf(err) != connect.CodeFailedPrecondition {
		t.Errorf("a tier that is not there: %v", err)
	}
	net := c.Wait(t, c.Start(t, devtest.Fetch(address), &skerryv1.RunOptions{Network: "docs"}).Id)
	if devtest.WantState(t, net, "completed", "exited"); net.Stdout.Text != "the page\n" {
		t.Errorf("through the gateway: %v", net)
	}
	oom := c.Sh(t, "python3 -c 'x = bytearray(1 << 30)'")
	devtest.WantState(t, oom, "failed", "oom_killed")
	devtest.NoContainers(d, ctrd)
}

// The daemon and containerd are both killed while an execution prints: it runs
// on, its log has every line once, its exit code is right (I2, F05).
//
//skerry:test exempt=restarted: it stops containerd, which the daemon needs to start
func TestI2ContainerdExecutionSurvivesKill9(t *testing.T) {
	t.Parallel()
	d, ctrd := devtest.NewContainerdDev(t, "")
	c := d.Admin()
	e := c.Start(t, `for i in $(seq 60); do echo line $i; sleep 0.1; done; until [ -e go ]; do sleep 0.05; done; exit 7`, nil)
	d.Eventually("five lines", func() bool { return strings.Contains(c.Log(t, e.Id, ""), "line 5\n") })
	d.Kill()
	ctrd.Kill()
	ctrd.Start()
	d.Start()
	c = d.Admin()
	if got := c.Get(t, e.Id); got.State != "running" {
		t.Fatalf("after a restart the execution is %s (%v)", got.State, got.Verdict)
	}
	ctrd.Kill() // and away at the end
	d.Signal("go")
	end := c.Wait(t, e.Id)
	devtest.WantState(t, end, "failed", "exited")
	if end.Verdict.GetExitCode() != 7 || end.Backend != "containerd" {
		t.Fatalf("record %v", end)
	}
	var want strings.Builder
	for i := range 60 {
		fmt.Fprintf(&want, "line %d\n", i+1)
	}
	if got := c.Log(t, e.Id, ""); got != want.String() {
		t.Fatalf("log after restarts:\n%s", got)
	}
	// What needs containerd fails at once with the reason, and works again later.
	failed := c.Sh(t, "true")
	devtest.WantState(t, failed, "failed", "start_failed")
	if !strings.Contains(failed.Verdict.Detail, "containerd is not available") {
		t.Errorf("without containerd: %v", failed.Verdict)
	}
	ctrd.Start()
	d.Eventually("containerd is found again", func() bool { return c.Sh(t, "true").State == "completed" })
	devtest.NoContainers(d, ctrd)
}

// Killed over and over at each step of a launch: each runs exactly once, and
// nothing is left of those that a dead daemon began.
func TestI3ContainerdRunsOnceUnderKills(t *testing.T) {
	t.Parallel()
	d, ctrd := devtest.NewContainerdDev(t, "")
	rounds := suitetest.Size(3, 10)
	var ids []string
	for r := range rounds {
		c := d.Admin()
		for i := range 3 {
			ids = append(ids, c.Start(t, fmt.Sprintf("echo %d.%d >> ran", r, i), nil).Id)
		}
		time.Sleep(time.Duration(r*150/rounds) * time.Millisecond) // varies the point of the kill
		d.Kill()
		d.Start()
		// A sandbox's set-up needs the daemon, and fails after a minute. It must not span several slow restarts.
		d.Admin().Wait(t, ids[3*r])
	}
	c := d.Admin()
	for _, id := range ids {
		devtest.WantState(t, c.Wait(t, id), "completed", "exited")
	}
	var want strings.Builder
	for r := range rounds {
		for i := range 3 {
			fmt.Fprintf(&want, "%d.%d\n", r, i)
		}
	}
	if got := c.Read(t, "ran"); got != want.String() {
		t.Fatalf("ran:\n%s\nwant:\n%s", got, want.String())
	}
	devtest.NoContainers(d, ctrd)
}

// A container that can't be removed, here as its shim hangs, doesn't keep the
// daemon from starting; it goes when it can.
func TestContainerdLeftoverThatHangs(t *testing.T) {
	t.Parallel()
	d, ctrd := devtest.NewContainerdDev(t, "")
	c := d.Admin()
	e := c.Start(t, "echo up; until [ -e go ]; do sleep 0.05; done", nil)
	d.Eventually("it runs", func() bool { return strings.Contains(c.Log(t, e.Id, ""), "up") })
	signal := func(s syscall.Signal) {
		for _, pid := range ctrd.Shims() {
			if err := syscall.Kill(pid, s); err != nil && !errors.Is(err, syscall.ESRCH) { // one that ends is gone between the list and this
				t.Error(err)
			}
		}
	}
	for _, pid := range ctrd.Shims() {
		waittest.Freeze(t, pid)
	}
	defer signal(syscall.SIGCONT)
	d.Signal("go")
	devtest.WantState(t, c.Wait(t, e.Id), "completed", "exited")
	d.Kill()
	d.Start()
	devtest.WantState(t, d.Admin().Sh(t, "true"), "completed", "exited")
	if ctrd.Ctr("skerry", "containers", "list", "-q") == "" {
		t.Error("the container is gone: nothing was tested")
	}
	signal(syscall.SIGCONT)
	devtest.NoContainers(d, ctrd)
}

// The order of backends is the operator's: none is taken that is not listed, and
// one that is passed over is told.
func TestBackendsInOrder(t *testing.T) {
	t.Parallel()
	config := func(backends string) string {
		return devtest.WriteFile(t, filepath.Join(t.TempDir(), "runnerd.yaml"), fmt.Sprintf("sandbox: {backends: %s, containerd: {address: /no/such/socket}}\n", backends))
	}
	alone := exec.Command(filepath.Join(devtest.BinDir, "skerry"), "dev", "--data", filepath.Join(t.TempDir(), "data"), "--listen", "127.0.0.1:0", "--runner-config", config("[containerd]"))
	out, err := alone.CombinedOutput()
	reason := "there is no socket /no/such/socket"
	if os.Getuid() != 0 {
		reason = "the daemon is not root"
	}
	if err == nil || !strings.Contains(string(out), reason) || !strings.Contains(string(out), "to get it") {
		t.Errorf("it started, or did not say why not: %v\n%s", err, out)
	}
	d := devtest.NewWith(t, []string{"--runner-config", config("[containerd, bubblewrap]")})
	d.Said("passed over.*next=bubblewrap.*" + reason)
	if e := d.Admin().Sh(t, "true"); e.Backend != "bubblewrap" {
		t.Errorf("record %v", e)
	}
}
