package executions

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/suitetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// traces is what executions could leave on the host, counted.
type traces struct {
	processes, cgroups, mounts, sockets, descriptors, egress, standIns int
}

// count looks at everything that names this test's data directory, at what the
// daemon has open, and at the control groups of all executions with these ids.
func count(d *devtest.Dev, ids []string) (n traces) {
	d.T.Helper()
	data := filepath.Join(d.Dir, "data")
	n.processes = processes(d)
	fds, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", d.Ready.PID))
	if err != nil {
		d.T.Fatal(err)
	}
	n.descriptors = len(fds)
	mounts, _ := os.ReadFile(fmt.Sprintf("/proc/%d/mountinfo", d.Ready.PID))
	n.mounts = bytes.Count(mounts, []byte("\n"))
	unix, _ := os.ReadFile("/proc/net/unix")
	n.sockets = bytes.Count(unix, []byte(data))
	egress, _ := os.ReadDir(filepath.Join(data, "runner", "egress"))
	standIns, _ := filepath.Glob(filepath.Join(data, "runner", "egress", "prepared_*"))
	n.egress, n.standIns = len(egress)-len(standIns), len(standIns)
	n.cgroups = countCgroups(d.Ready.PID, ids)
	return n
}

func processes(d *devtest.Dev) (n int) {
	data := filepath.Join(d.Dir, "data")
	procs, _ := filepath.Glob("/proc/[0-9]*")
	for _, p := range procs {
		environ, _ := os.ReadFile(p + "/environ")
		cwd, _ := os.Readlink(p + "/cwd")
		if filepath.Base(p) != fmt.Sprint(d.Ready.PID) && (bytes.Contains(environ, []byte(data)) || strings.HasPrefix(cwd, data)) {
			n++
		}
	}
	return n
}

// countCgroups counts those of the executions and of the daemon's pooled sandboxes.
// A name counts once, in however many hierarchies.
func countCgroups(daemon int, ids []string) int {
	found := map[string]bool{}
	known := map[string]bool{}
	for _, id := range ids {
		known[id] = true
	}
	_ = filepath.WalkDir("/sys/fs/cgroup", func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() && (known[entry.Name()] || strings.HasPrefix(entry.Name(), fmt.Sprintf("prepared_%d_", daemon))) {
			found[entry.Name()] = true
		}
		return nil
	})
	return len(found)
}

// Many short executions, of four agents at a time, under limits and a network
// policy, leave no process, group, mount, socket, directory or descriptor behind.
//
//skerry:test exempt=restarted,away: it looks for leaks in one process of the daemon
func TestManyExecutionsLeaveNothing(t *testing.T) {
	address := devtest.Page(t)
	file := devtest.WriteFile(t, filepath.Join(t.TempDir(), "runnerd.yaml"),
		fmt.Sprintf("network: {policies: {web: {allow: [%q], public: true}}}\nlimits: {memory: 256MiB, cpus: 2}\n", address))
	d := devtest.NewWith(t, []string{"--runner-config", file})
	stale := countCgroups(d.Ready.PID, nil) // of a killed daemon that had the same process id
	agents := make([]*devtest.Client, 4)
	for i := range agents {
		agents[i], _ = d.Agent(fmt.Sprint("agent", i))
	}
	runShort(d, agents, 40) // what is opened once is not a leak
	runShort(d, agents, 8)
	d.FillJournalPool(agents[0])
	prepared := len(agents)
	d.AwaitPrepared(prepared)
	before := devtest.Settled(d, func() traces { return count(d, nil) })
	n := suitetest.Size(60, 1000)
	ids := runShort(d, agents, n)
	if len(ids) != n {
		t.Fatalf("%d executions ended", len(ids))
	}
	d.AwaitPrepared(prepared)
	var after traces
	defer func() { t.Logf("before %+v, after %+v", before, after) }()
	d.Eventually("all is gone", func() bool {
		after = count(d, ids)
		return after.cgroups <= stale+prepared && after.egress == 0 && after.standIns <= prepared && after.processes <= before.processes && after.sockets <= before.sockets &&
			after.mounts <= before.mounts && after.descriptors <= before.descriptors+2
	})
}

// runShort runs n short commands, shared among the agents, each of which runs
// one at a time, and returns the executions.
func runShort(d *devtest.Dev, agents []*devtest.Client, n int) (ids []string) {
	d.T.Helper()
	var mu sync.Mutex
	var wg sync.WaitGroup
	for first, c := range agents {
		wg.Go(func() {
			for i := first; i < n; i += len(agents) {
				e, err := short(c, d.T.Context(), i/len(agents))
				if err != nil {
					d.T.Errorf("execution %d: %v", i, err)
					return
				}
				mu.Lock()
				ids = append(ids, e.Id)
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	return ids
}

// short runs a command that does nothing; each fourth may use the network.
func short(c *devtest.Client, ctx context.Context, i int) (*skerryv1.Execution, error) {
	o := &skerryv1.RunOptions{WaitMs: devtest.Millis(20 * time.Second)}
	if i%4 == 0 {
		o.Network = "web"
	}
	command := "true"
	if i%50 == 0 { // what is left behind is ended after half a second
		command = "(setsid sleep 300 &); true"
	}
	res, err := c.Executions.RunShell(ctx, connect.NewRequest(&skerryv1.RunShellRequest{Command: command, Options: o}))
	if err != nil {
		return nil, err
	}
	if e := res.Msg.Execution; e.State != "completed" || e.GetVerdict().GetKind() != "exited" {
		return nil, fmt.Errorf("%s is %s, verdict %v, stderr %q", e.Id, e.State, e.Verdict, e.Stderr.GetText())
	}
	return res.Msg.Execution, nil
}

// Many executions at once sleep side by side, each with its own supervisor, and
// end when they are told to.
func TestManyExecutionsAtOnce(t *testing.T) {
	t.Parallel()
	d := devtest.New(t, "SKERRY_RUNNERD_SLOTS=256")
	n := suitetest.Size(20, 200)
	clients, ids := make([]*devtest.Client, n), make([]string, n)
	for i := range n {
		clients[i], _ = d.Agent(fmt.Sprint("agent", i))
	}
	for i, c := range clients {
		ids[i] = c.Start(t, "echo up; sleep 1000", nil).Id
	}
	for i, c := range clients {
		d.Eventually(ids[i]+" sleeps", func() bool { return c.Log(t, ids[i], "") == "up\n" })
	}
	for i, c := range clients {
		if e := c.Get(t, ids[i]); e.State != "running" {
			t.Fatalf("%v", e)
		}
	}
	var wg sync.WaitGroup
	for i, c := range clients {
		wg.Go(func() {
			_, err := c.Executions.CancelExecution(t.Context(), connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: ids[i], WaitMs: devtest.Millis(30 * time.Second)}))
			if err != nil {
				t.Errorf("%s: %v", ids[i], err)
			}
		})
	}
	wg.Wait()
	for i, c := range clients {
		devtest.WantState(t, c.Wait(t, ids[i]), "cancelled", "cancelled")
	}
}
