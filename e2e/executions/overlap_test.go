package executions

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const untilGo = "until [ -e go ]; do sleep 0.05; done"

func TestConcurrentCallsBesideAnOrderedJob(t *testing.T) {
	t.Parallel()
	d := devtest.Shared(t)
	c := d.Admin()
	c.Write(t, "model", "old")
	job := c.Start(t, "exec 3>model; printf half >&3; touch epoch1; echo up; "+untilGo, nil)
	d.Eventually("the job writes", func() bool { return c.Log(t, job.Id, "") == "up\n" })
	queued := c.Start(t, "cat model", nil)
	if why := queued.WaitingFor; !strings.Contains(why, job.Id) || !strings.Contains(why, "concurrent") {
		t.Errorf("the queued command waits for %q", why)
	}
	side := c.Wait(t, c.Start(t, "cat model", devtest.Beside()).Id)
	if side.Stdout.Text != "half" || fmt.Sprint(side.Snapshot.Unstable) != "[model]" || !slices.Equal(side.Overlapping, []string{job.Id}) || c.Read(t, "model") != "old" {
		t.Errorf("the concurrent command: %v", side)
	}
	write := &skerryv1.WriteFileRequest{Path: "go"}
	_, err := c.Files.WriteFile(t.Context(), connect.NewRequest(write))
	if problem.Of(err).GetReason() != problem.WorkspaceBusy || !strings.Contains(err.Error(), job.Id) || !strings.Contains(err.Error(), "concurrent") {
		t.Errorf("an ordered write: %v", err)
	}
	write.Concurrent = new(true)
	if _, err := c.Files.WriteFile(t.Context(), connect.NewRequest(write)); err != nil {
		t.Fatal(err)
	}
	if e := c.Wait(t, job.Id); !slices.Contains(e.Changes.Created, "epoch1") || !slices.Equal(e.Overlapping, []string{side.Id}) {
		t.Errorf("the job: %v", e)
	}
	if e := c.Wait(t, queued.Id); e.Stdout.Text != "half" || e.Overlapping != nil || e.Changes.Created != nil {
		t.Errorf("the command after it: %v", e)
	}
	for path, want := range map[string]string{"epoch1": "overlapping 2 ", "go": "write 0 "} {
		res, err := c.Files.GetFileProvenance(t.Context(), connect.NewRequest(&skerryv1.GetFileProvenanceRequest{Path: path}))
		if err != nil {
			t.Fatal(err)
		}
		if last := res.Msg.Revisions[0]; fmt.Sprint(res.Msg.Source, " ", len(last.Overlapping), " ", last.Execution.GetExecutionId()) != want {
			t.Errorf("provenance of %s: %v", path, res.Msg)
		}
	}
}

func TestI6RestoreWaitsForConcurrentCommands(t *testing.T) {
	t.Parallel()
	d := devtest.Shared(t)
	c := d.Admin()
	job := c.Start(t, untilGo, devtest.Beside())
	before := c.Sh(t, "echo old > f") // an ordered command does not wait
	c.Write(t, "f", "new")
	restore := func() error {
		_, err := c.Workspaces.RestoreWorkspace(t.Context(), connect.NewRequest(&skerryv1.RestoreWorkspaceRequest{Snapshot: before.Snapshot.Digest}))
		return err
	}
	if err := restore(); problem.Of(err).GetReason() != problem.WorkspaceBusy || !strings.Contains(err.Error(), job.Id) || strings.Contains(err.Error(), "concurrent") {
		t.Errorf("beside a command: %v", err)
	}
	c.Write(t, "go", "")
	c.Wait(t, job.Id)
	if err := restore(); err != nil || c.Read(t, "f") != "old\n" {
		t.Errorf("after it: %v", err)
	}
}

func TestOneAgentRunsEightOneDeviceCommands(t *testing.T) {
	t.Parallel()
	d, _ := devtest.NewNPUs(t, "8")
	c, _ := d.Agent("ann")
	var started []string
	for n := range 8 {
		o := devtest.Beside()
		o.Npu = 1
		started = append(started, c.Start(t, fmt.Sprintf("touch %d; until [ $(ls | wc -l) = 8 ]; do sleep 0.1; done", n), o).Id)
	}
	devices := map[string]bool{}
	for _, id := range started {
		e := c.Wait(t, id)
		devtest.WantState(t, e, "completed", "exited")
		devices[e.Devices[0].Id] = true
	}
	if len(devices) != 8 {
		t.Errorf("devices: %v", devices)
	}
}

func TestCheckpointIntervalIsValidated(t *testing.T) {
	t.Parallel()
	c := devtest.Shared(t).Admin()
	for every, want := range map[string]string{"10": "10s, 10m or 10h", "10ms": "use 1s to", "99w": "use 1s to"} {
		_, err := c.Executions.RunShell(t.Context(), connect.NewRequest(&skerryv1.RunShellRequest{Command: "true", Options: &skerryv1.RunOptions{CheckpointEvery: every}}))
		if problem.Of(err).GetField() != "options.checkpointEvery" || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", every, err)
		}
	}
}
