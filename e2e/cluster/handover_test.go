package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"skerry.internal/internal/testkit/waittest"
)

// restartWith restarts a runner with a changed configuration.
func (b *testbed) restartWith(name string, edit func(string) string) {
	b.t.Helper()
	b.run("stop", name)
	file := filepath.Join(b.nodeDir(name), "config.yaml")
	if err := os.WriteFile(file, []byte(edit(readFile(b.t, file))), 0o600); err != nil {
		b.t.Fatal(err)
	}
	b.run("start", "--same-config", name)
}

type runnerStatus struct {
	Name, State, Schedule string
	StorageOnly           bool
}

func (b *testbed) runnerStatus(name string) runnerStatus {
	var list struct{ Runners []runnerStatus }
	b.admin("RunnerService/ListRunners", map[string]any{}, &list)
	for _, r := range list.Runners {
		if r.Name == name {
			return r
		}
	}
	return runnerStatus{}
}

// wantExecutions waits until an agent's usage has n executions, and fails if it has more.
func (b *testbed) wantExecutions(token string, n int) {
	b.t.Helper()
	var usage struct {
		Total struct {
			Executions int `json:",string"`
		}
	}
	waittest.Until(b.t, fmt.Sprintf("usage of %d executions", n), func() bool {
		b.as(token, "UsageService/GetUsage", map[string]any{"firstDay": time.Now().UTC().AddDate(0, 0, -1).Format(time.DateOnly)}, &usage)
		return usage.Total.Executions >= n
	})
	if usage.Total.Executions != n {
		b.t.Errorf("usage of %d executions, want %d", usage.Total.Executions, n)
	}
}

// startPilot gives a runner's node to a new pilot, and returns the pilot's name.
func (b *testbed) startPilot(pool, node string) string {
	b.t.Helper()
	var created struct {
		Pilot     struct{ Name string }
		JoinToken string
	}
	b.admin("PoolService/CreatePilot", map[string]any{"pool": pool}, &created)
	dir := b.nodeDir(node)
	if err := os.WriteFile(dir+"/pilot.token", []byte(created.JoinToken), 0o600); err != nil {
		b.t.Fatal(err)
	}
	b.restartWith(node, strings.NewReplacer("name: "+node, "name: "+created.Pilot.Name, dir+"/data", dir+"/pilot", "join.token", "pilot.token").Replace)
	return created.Pilot.Name
}

func TestHeldWorkMigrationAndUsageSurviveTheLeader(t *testing.T) {
	t.Parallel()
	type m = map[string]any
	b := up(t, "--runners", "3")
	b.restartWith("r3", func(text string) string { return text + "storage_only: true\n" })
	waittest.Until(b.t, "a storage runner", func() bool { r := b.runnerStatus("r3"); return r.StorageOnly && r.State == "up" })
	b.admin("PoolService/UpdatePool", m{"spec": m{"name": "cpu", "slots": 1, "maxPilots": 1}}, nil)
	ada, bob := b.newAgent("ada"), b.newAgent("bob")
	const command = "echo ran >> count"
	keyed := m{"runner": "r3", "background": true, "idempotencyKey": "once"}
	held := b.start(bob, command, keyed)
	b.sh(ada, "r1", "echo kept > f")
	b.wantExecutions(ada, 1)
	// The migration cannot end while this runs.
	long := b.start(ada, "echo running; sleep 600", m{"runner": "r1", "background": true})
	waittest.Until(b.t, "a running command", func() bool {
		var got struct{ Execution execution }
		b.as(ada, "ExecutionService/GetExecution", m{"executionId": long.ID}, &got)
		return got.Execution.State == "running"
	})
	b.admin("RunnerService/DrainRunner", m{"runner": "r1", "migrate": true, "migrateTo": []string{"r2"}}, nil)

	old := b.awaitLeader()
	b.run("kill", old)
	b.awaitLeader()
	if again := b.start(bob, command, keyed); again.ID != held.ID || again.State != "queued" {
		t.Errorf("the waiting command %s is now %+v", held.ID, again)
	}
	if r := b.runnerStatus("r1"); r.Schedule != "draining" {
		t.Errorf("after the leader change: %+v", r)
	}
	b.as(ada, "ExecutionService/CancelExecution", m{"executionId": long.ID}, nil)
	waittest.Until(b.t, "the end of the migration", func() bool { return b.runnerStatus("r1").Schedule == "drained" })
	b.wantExecutions(ada, 2)
	b.sh(ada, "r2", "grep kept f")
	b.wantExecutions(ada, 3)

	pilot := b.startPilot("cpu", "r1")
	if e := b.ended(bob, held.ID); e.State != "completed" {
		t.Errorf("the waiting command: %+v", e)
	}
	b.sh(bob, "r3", `test "$(cat count)" = ran`)
	b.admin("PoolService/EndPilot", m{"pilot": pilot}, nil)
	waittest.Until(b.t, "the end of the pilot", func() bool { return b.runnerStatus(pilot).Name == "" })
	b.wantExecutions(bob, 2)
	b.wantExecutions(ada, 3)
}
