package recovery

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// keepWorking writes files and runs commands until ctx ends or a call fails.
func keepWorking(ctx context.Context, t *testing.T, c *devtest.Client, env string, rounds *atomic.Int32) error {
	for ctx.Err() == nil {
		name := fmt.Sprint(rounds.Load())
		if _, err := c.Files.WriteFile(t.Context(), connect.NewRequest(&skerryv1.WriteFileRequest{Path: name, Content: &skerryv1.WriteFileRequest_Text{Text: name}})); err != nil {
			return err
		}
		res, err := c.Executions.RunShell(t.Context(), connect.NewRequest(&skerryv1.RunShellRequest{Command: "echo " + name + " >> count",
			Options: &skerryv1.RunOptions{EnvironmentId: env, WaitMs: devtest.Millis(30 * time.Second)}}))
		if err != nil {
			return err
		}
		if e := res.Msg.Execution; e.State != "completed" {
			return fmt.Errorf("round %s: %v", name, e)
		}
		rounds.Add(1)
	}
	return nil
}

func TestDrainMigratesWhileAgentsWork(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "one", "two")
	k, bob := a.Keeper("ada"), a.Maker("bob", "lab")
	ada := &devtest.Mover{Client: k.Client}
	ada.On(t, "one", devtest.MakePayload)
	k.MakeEnvironment(t)
	bob.On(t, "one", "echo result > r")
	if _, err := bob.Art.DeclareArtifacts(t.Context(), connect.NewRequest(&skerryv1.DeclareArtifactsRequest{Paths: []string{"r"}})); err != nil {
		t.Fatal(err)
	}
	// A session that stays open must not count as a call in flight.
	_, token := a.Agent("tools")
	session := a.MCPOverHTTP(t, token)
	session.Good("run_shell", map[string]any{"command": "echo kept > f", "runner_id": "one"})

	working, stop := context.WithCancel(t.Context())
	defer stop()
	var rounds atomic.Int32
	failed := make(chan error, 1)
	go func() { failed <- keepWorking(working, t, k.Client, "science", &rounds) }()
	progress := func() {
		from := rounds.Load()
		a.Eventually("the agent works", func() bool { return rounds.Load() > from+1 || len(failed) > 0 })
	}
	progress()
	drained := devtest.OperateJSON[skerryv1.DrainRunnerResponse](a, "runner", "drain", "one", "--migrate").Runner
	if m := drained.Drain.Migration; drained.Schedule != "drained" || m.Workspaces != 3 || m.WorkspacesLeft+m.ArtifactsLeft > 0 {
		t.Errorf("drained: %v", drained)
	}
	if lost := devtest.OperateJSON[skerryv1.RemoveRunnerResponse](a, "runner", "remove", "one").LostWorkspaces; len(lost) > 0 {
		t.Errorf("lost: %v", lost)
	}
	progress()
	stop()
	if err := <-failed; err != nil {
		t.Fatalf("the agent was interrupted: %v", err)
	}
	last := rounds.Load() - 1
	if e := ada.Sh(t, fmt.Sprintf("seq 0 %d | cmp - count && ls big $(cat count)", last)); e.Runner != "two" || e.State != "completed" {
		t.Errorf("after %d rounds: %v", last, e)
	}
	if text, err := bob.Read(t, "r"); text != "result\n" {
		t.Errorf("the artifact: %q, %v", text, err)
	}
	session.Good("run_shell", map[string]any{"command": "grep kept f"})
}

func TestMigrationReportsObstaclesAndSurvivesTheLeader(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "one", "two")
	both, busy := a.Mover("both"), a.Mover("busy")
	blocked := both.On(t, "one", "echo 1 > f").Workspace
	inTheWay := both.On(t, "two", "echo 2 > f").Workspace
	long := busy.Start(t, "echo started > f; sleep 600", &skerryv1.RunOptions{Runner: "one", Background: true})
	a.Eventually("it runs", func() bool { return len(a.Entries("one/workspaces/"+long.Workspace+"/tree")) > 0 })
	a.Refuses("--migrate", "runner", "drain", "one", "--to", "two")

	// The deadline cancels what still runs, and the workspace moves with its files.
	a.Refuses(blocked+" has not moved", "runner", "drain", "one", "--migrate", "--deadline", "0")
	if e := busy.Sh(t, "grep started f"); e.Runner != "two" || e.State != "completed" {
		t.Errorf("after the deadline: %v", e)
	}
	a.Refuses("RUNNER_IN_USE", "runner", "remove", "one")

	devtest.OperateJSON[skerryv1.DrainRunnerResponse](a, "runner", "drain", "one", "--migrate", "--background")
	a.Eventually("the obstacle is reported", func() bool {
		o := a.RunnerNamed("one").Drain.Migration.Obstacles
		return len(o) == 1 && o[0].Id == blocked && o[0].Reason == problem.NoRunner
	})
	devtest.WantState(t, both.On(t, "one", "echo 3 > f"), "completed", "exited")
	a.Head.Kill()
	a.Head.Start()
	a.Up("one")
	devtest.OperateJSON[skerryv1.DeleteWorkspaceResponse](a, "workspace", "delete", inTheWay, "--yes", "--undo-period", "0")
	a.Eventually("the drain ends", func() bool { return a.RunnerNamed("one").Schedule == "drained" })
	devtest.OperateJSON[skerryv1.RemoveRunnerResponse](a, "runner", "remove", "one")
	if text := both.Read(t, "f"); text != "3\n" {
		t.Errorf("the moved workspace has %q", text)
	}
}
