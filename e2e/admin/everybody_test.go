package admin

import (
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// An admin sees that other agents' executions are there, and ends them, and learns
// nothing of what they do; agents see nothing of others.
func TestAdminSeesAndEndsWhatRuns(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	ann, _ := d.Agent("ann")
	bob, _ := d.Agent("bob")
	e := ann.Start(t, "echo secret; sleep 600", nil)
	list := func(c *devtest.Client) ([]*skerryv1.Execution, error) {
		res, err := c.Executions.ListExecutions(t.Context(), connect.NewRequest(&skerryv1.ListExecutionsRequest{Everybody: true}))
		if err != nil {
			return nil, err
		}
		return res.Msg.Executions, nil
	}
	admin := d.Admin()
	d.Eventually("the output is there", func() bool { return ann.Get(t, e.Id).GetStdout().GetTotalBytes() > 0 })
	all, err := list(admin)
	if err != nil || len(all) != 1 || all[0].Id != e.Id || all[0].Agent != "ann" || all[0].State != skerryv1.StateRunning || all[0].Times.GetStarted() == nil {
		t.Fatalf("an admin sees %v %v", all, err)
	}
	if all[0].Command != nil || all[0].Stdout != nil {
		t.Errorf("an admin sees what it does: %v", all[0])
	}
	if all, err := list(bob); connect.CodeOf(err) != connect.CodePermissionDenied {
		t.Errorf("an agent sees %v %v", all, err)
	}
	if _, err := admin.Executions.GetExecution(t.Context(), connect.NewRequest(&skerryv1.GetExecutionRequest{ExecutionId: e.Id})); connect.CodeOf(err) != connect.CodeNotFound {
		t.Errorf("an admin looks into it: %v", err)
	}
	if _, err := bob.Executions.CancelExecution(t.Context(), connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: e.Id})); connect.CodeOf(err) != connect.CodeNotFound {
		t.Errorf("an agent ends it: %v", err)
	}
	ended, err := admin.Executions.CancelExecution(t.Context(), connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: e.Id, Reason: "maintenance"}))
	if err != nil || ended.Msg.Execution.State != skerryv1.StateCancelled || ended.Msg.Execution.Stdout != nil {
		t.Errorf("ended: %v %v", ended, err)
	}
	if got := ann.Get(t, e.Id); got.State != skerryv1.StateCancelled || got.Stdout.Text != "secret\n" {
		t.Errorf("its agent sees %v", got)
	}
	runners, err := admin.Runners.ListRunners(t.Context(), connect.NewRequest(&skerryv1.ListRunnersRequest{}))
	if err != nil {
		t.Fatal(err)
	}
	if room := runners.Msg.Runners[0].Room; room.GetMemoryFree() == 0 || room.GetMemoryFree() > room.GetMemory() || room.GetDiskFree() == 0 || room.GetDiskFree() > room.GetDisk() {
		t.Errorf("room %v", room)
	}
}
