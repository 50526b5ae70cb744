package runnerd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"skerry.internal/envmgr"
	"skerry.internal/envmgr/envmgrtest"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/proto/ids"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
	"skerry.internal/sandbox/sandboxtest"
)

// The test binary is a daemon that crashes when it has these.
const (
	faultDirEnv   = "SKERRY_FAULT_DIR"
	faultStepEnv  = "SKERRY_FAULT_STEP" // the number of the step to crash at; 0: none
	faultShimEnv  = "SKERRY_FAULT_SHIM"
	faultBuildEnv = "SKERRY_FAULT_BUILD"      // not empty: an environment is changed
	faultCtrdEnv  = "SKERRY_FAULT_CONTAINERD" // containerd's socket; empty: bubblewrap
	faultNetEnv   = "SKERRY_FAULT_NETWORK"    // the commands' network policy, if any
)

var shimBinary string

func TestMain(m *testing.M) {
	if dir := os.Getenv(faultDirEnv); dir != "" {
		ask, managers := (*faultReport).ask, []envmgr.Manager(nil)
		if os.Getenv(faultBuildEnv) != "" {
			ask, managers = (*faultReport).askEnvironment, []envmgr.Manager{shell{}}
		}
		if os.Getenv(faultOverlapEnv) != "" {
			ask = (*faultReport).askOverlapping
		}
		if err := crashingDaemon(dir, managers, ask); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	if err := envmgrtest.EmptyDefaultIndex(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	code, err := sandboxtest.Main(m, &shimBinary)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

const faultCommands = 2

// faultReport is what a daemon that lives to the end tells.
type faultReport struct {
	Steps      []string
	Executions []*skerryv1.Execution
	Ran        string
	Head       string
	Prepared   float64 // launches
	metrics    *prometheus.Registry
	// Of an environment.
	Revisions []envmgr.Revision
	Kept      []string // directories of revisions
}

// crashingDaemon opens the daemon at dir, asks for the commands, each under a
// key of its own, and waits for their ends.
func crashingDaemon(dir string, managers []envmgr.Manager, ask func(*faultReport, context.Context, *Daemon) error) error {
	ctx, cancel := context.WithCancel(context.Background()) // the parent process has the deadline
	defer cancel()
	cfg := DefaultConfig()
	cfg.DataDir, cfg.Name, cfg.Sandbox.Shim = filepath.Join(dir, "data"), "node1", os.Getenv(faultShimEnv)
	if address := os.Getenv(faultCtrdEnv); address != "" {
		cfg.Sandbox.Backends, cfg.Sandbox.Containerd.Address = []string{"containerd"}, address
	}
	if name := os.Getenv(faultNetEnv); name != "" {
		cfg.Network.Policies = map[string]NetworkPolicy{name: {Allow: []string{"allowed.example"}}}
	}
	report := faultReport{metrics: prometheus.NewRegistry()}
	var mu sync.Mutex
	deps := Deps{managers: managers, Logger: slog.New(slog.NewTextHandler(os.Stderr, nil)), Metrics: report.metrics, Step: func(step string) {
		mu.Lock() // of two at a time one dies
		defer mu.Unlock()
		report.Steps = append(report.Steps, step)
		if fmt.Sprint(len(report.Steps)) == os.Getenv(faultStepEnv) {
			fmt.Fprintf(os.Stderr, "crash at step %d: %s\n", len(report.Steps), step)
			_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
			select {}
		}
	}}
	d, err := New(ctx, cfg, deps)
	if err != nil {
		return err
	}
	d.exec.ReleaseQueue() // as a coordinator does when it connects
	if err := ask(&report, ctx, d); err != nil {
		return errors.Join(err, d.Close())
	}
	if err := d.Close(); err != nil {
		return err
	}
	b, err := json.Marshal(&report)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "report.json"), b, 0o600)
}

// askGateway waits until the gateway has refused a malformed request. A crash breaks the connection.
const askGateway = `until (exec 3<>/dev/tcp/127.0.0.1/3128; printf 'x\r\n\r\n' >&3; grep -q ' 400 ' <&3); do sleep 0.05; done; `

func (r *faultReport) ask(ctx context.Context, d *Daemon) error {
	const agent = "a"
	known, err := d.files.Workspaces.Recorded(ctx)
	if err != nil {
		return err
	}
	id := ids.New(ids.Workspace, 0, time.UnixMilli(1)).String()
	for earlier := range known {
		id = earlier
	}
	w, err := d.files.Workspaces.Get(ctx, id, agent, 1)
	if err != nil {
		return err
	}
	for n := range faultCommands {
		record := &skerryv1.Execution{Agent: agent, Command: &skerryv1.Command{}, IdempotencyKey: fmt.Sprint("key ", n)}
		launch := execution.Launch{Argv: []string{"sh", "-c", fmt.Sprintf("echo %d >> ran; exit %d", n, n)}, Cwd: ".", Timeout: time.Minute}
		if launch.Network = os.Getenv(faultNetEnv); launch.Network != "" {
			launch.Argv = []string{"bash", "-c", askGateway + launch.Argv[2]}
		}
		// Before the first crash, the second command uses a prepared sandbox.
		pooled := n > 0 && len(known) == 0 && r.metric("launches_total", "cold") > 0
		for pooled && r.metric("prepared_sandboxes", "") == 0 && ctx.Err() == nil {
			time.Sleep(time.Millisecond)
		}
		id, err := d.exec.Engine.Submit(ctx, w, record, launch, wrapperspb.Int64(int64(n)))
		if err != nil {
			return err
		}
		e, err := d.exec.Engine.AwaitEnd(ctx, agent, id)
		if err != nil {
			return err
		}
		r.Executions = append(r.Executions, e)
	}
	r.Prepared = r.metric("launches_total", "prepared")
	all, err := d.exec.Engine.List(ctx, agent, "", "", 10)
	if err != nil || len(all) != faultCommands {
		return fmt.Errorf("%d executions: %w", len(all), err)
	}
	b, err := os.ReadFile(filepath.Join(w.Tree(), "ran"))
	r.Ran, r.Head = string(b), w.Head().Tree.String()
	return err
}

func (r *faultReport) metric(name, label string) float64 {
	families, _ := r.metrics.Gather()
	for _, f := range families {
		for _, m := range f.Metric {
			if f.GetName() == "skerry_runner_"+name && (label == "" || m.Label[0].GetValue() == label) {
				return m.GetCounter().GetValue() + m.GetGauge().GetValue()
			}
		}
	}
	return 0
}

// faultyDaemon is what the daemon has in its environment, beside the defaults.
type faultyDaemon []string

// at runs the daemon in a process of its own, to crash at a step.
func (f faultyDaemon) at(t *testing.T, dir string, step int) (crashed bool, output string) {
	t.Helper()
	cmd := exec.CommandContext(waittest.Context(t), os.Args[0])
	cmd.Env = append(os.Environ(), faultDirEnv+"="+dir, faultShimEnv+"="+shimBinary, fmt.Sprintf("%s=%d", faultStepEnv, step))
	cmd.Env = append(cmd.Env, f...)
	out, err := cmd.CombinedOutput()
	var exit *exec.ExitError
	if errors.As(err, &exit) && exit.Sys().(syscall.WaitStatus).Signal() == syscall.SIGKILL {
		return true, string(out)
	}
	if err != nil {
		t.Fatalf("the daemon ended with %v:\n%s", err, out)
	}
	return false, string(out)
}

func readReport(t *testing.T, dir string) faultReport {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(dir, "report.json"))
	var r faultReport
	if err == nil {
		err = json.Unmarshal(b, &r)
	}
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// I2, I3: whatever step of an execution the daemon is killed at, and the next
// daemon at whatever step of taking it up again, each command runs once, its own
// exit code is recorded, and what it wrote is committed.
//
//skerry:test slow norace
func TestI3KilledAtEveryStep(t *testing.T) {
	t.Parallel()
	sandboxtest.RequireBwrap(t)
	want := []string{"accepted", "turn", "sandbox made", "input written", "started", "ended", "released", "snapshot taken", "head moved", "committed", "recorded", "forgotten"}
	faultyDaemon{}.killAtEach(t, want, 1, suitetest.Size(len(want)+slices.Index(want, "ended")+1, faultCommands*len(want)))
}

// The same under a network policy, from the launch in a prepared sandbox to the release of its socket.
//
//skerry:test slow norace
func TestI3KilledAtEveryStepWithANetwork(t *testing.T) {
	t.Parallel()
	sandboxtest.RequireBwrap(t)
	want := []string{"accepted", "turn", "sandbox made", "input written", "started", "ended", "released", "snapshot taken", "head moved", "committed", "recorded", "forgotten"}
	from, to := len(want)+slices.Index(want, "input written")+1, len(want)+slices.Index(want, "ended")+1
	faultyDaemon{faultNetEnv + "=web"}.killAtEach(t, want, suitetest.Size(from, 1), suitetest.Size(to, faultCommands*len(want)))
}

// The same with containerd, whose sandboxes are made in a step of their own.
//
//skerry:test slow norace
func TestI3KilledAtEveryStepOnContainerd(t *testing.T) {
	t.Parallel()
	c := sandboxtest.StartContainerd(t)
	want := []string{"accepted", "turn", "sandbox made", "input written", "started", "begun", "ended", "released", "snapshot taken", "head moved", "committed", "recorded", "forgotten"}
	// Only the steps from "started" to "released" involve a container.
	from, to := slices.Index(want, "started")+1, slices.Index(want, "released")+1
	faultyDaemon{faultCtrdEnv + "=" + c.Address}.killAtEach(t, want, suitetest.Size(from, 1), suitetest.Size(to, len(want)))
	waittest.For(t, "no container is left", func() error {
		if len(c.Shims()) > 0 {
			return errors.New(c.Ctr("skerry", "containers", "list"))
		}
		return nil
	})
}

// killAtEach crashes at each step in a range. Each command makes the wanted steps.
func (f faultyDaemon) killAtEach(t *testing.T, want []string, from, to int) {
	t.Helper()
	whole := faultDir(t)
	f.at(t, whole, 0)
	steps := readReport(t, whole).Steps
	checkSteps(t, steps, want)
	if n := readReport(t, whole).Prepared; !slices.Contains(want, "begun") && n != faultCommands-1 {
		t.Fatalf("%v commands ran in a prepared sandbox", n)
	}
	eachStep(t, to, func(step int) bool { return step >= from }, func(t *testing.T, first int) {
		// The second crash comes at a step that varies with the first.
		r, when := f.killAt(t, first, 1+first*7%11)
		checkFaults(t, r, fmt.Sprintf("crash at step %d (%s), %s", first, steps[first-1], when))
	})
}

// killAt crashes a daemon and those after it at a step each, lets the last live
// to its end, and returns what that one reports and all said.
func (f faultyDaemon) killAt(t *testing.T, steps ...int) (r faultReport, when string) {
	t.Helper()
	dir := faultDir(t)
	crashes := 0
	var said strings.Builder
	for _, step := range append(steps, 0) {
		crashed, output := f.at(t, dir, step)
		said.WriteString(output)
		if crashed {
			crashes++
		}
	}
	if crashes == 0 {
		t.Errorf("no crash at step %d", steps[0])
	}
	return readReport(t, dir), fmt.Sprintf("%d crashes\n%s", crashes, said.String())
}

// eachStep runs the test for the chosen steps from 1 to n, some at the same time, and
// returns when all have ended. make test samples a quarter of them.
func eachStep(t *testing.T, n int, chosen func(step int) bool, test func(t *testing.T, step int)) {
	var steps []int
	for step := 1; step <= n; step++ {
		if chosen(step) {
			steps = append(steps, step)
		}
	}
	t.Run("step", func(t *testing.T) {
		for _, step := range suitetest.Sample(t, (len(steps)+3)/4, steps) {
			t.Run(fmt.Sprint(step), func(t *testing.T) {
				t.Parallel()
				test(t, step)
			})
		}
	})
}

// checkSteps wants the steps of each command in their order. What ends a command
// for its caller comes before its last step, "forgotten", which the next command
// may therefore overtake.
func checkSteps(t *testing.T, steps, want []string) {
	t.Helper()
	var rest, wanted []string
	forgotten := 0
	for _, step := range steps {
		if step != "forgotten" {
			rest = append(rest, step)
			continue
		}
		forgotten++
		if recorded := len(rest) / (len(want) - 1); forgotten > recorded {
			t.Errorf("command %d was forgotten before it was recorded", forgotten)
		}
	}
	for range faultCommands {
		wanted = append(wanted, want[:len(want)-1]...)
	}
	if forgotten != faultCommands || !slices.Equal(rest, wanted) {
		t.Fatalf("steps: %q", steps)
	}
}

// faultDir is below a directory that sandbox users can't pass.
func faultDir(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(suitetest.MemoryDir(t), "private")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	return dir
}

func checkFaults(t *testing.T, r faultReport, when string) {
	t.Helper()
	if r.Ran != "0\n1\n" {
		t.Errorf("ran %q: %s", r.Ran, when)
	}
	for n, e := range r.Executions {
		state := skerryv1.StateCompleted
		if n > 0 || e.Verdict.Cause == ending.DaemonDown { // the crash may have broken askGateway's connection
			state = skerryv1.StateFailed
		}
		if e.State != state || e.Verdict.Kind != skerryv1.VerdictExited || int(e.Verdict.GetExitCode()) != n {
			t.Errorf("command %d is %s, %v: %s", n, e.State, e.Verdict, when)
		}
		if created, modified := e.Changes.GetCreatedCount(), e.Changes.GetModifiedCount(); created+modified != 1 {
			t.Errorf("command %d changed %v: %s", n, e.Changes, when)
		}
	}
	if last := r.Executions[len(r.Executions)-1]; last.Snapshot.GetDigest() != r.Head {
		t.Errorf("the head is %s, the last snapshot %s: %s", r.Head, last.Snapshot.GetDigest(), when)
	}
}
