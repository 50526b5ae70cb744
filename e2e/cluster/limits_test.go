package cluster

import (
	"testing"
	"time"

	"skerry.internal/internal/testkit/waittest"
)

// F49: the workspaces of a runner that stays down are assigned anew from their
// last replicas when replication.reassign_after has passed.
func TestLostRunnersWorkspacesAreReassigned(t *testing.T) {
	t.Parallel()
	b := up(t, "--coordinator-set", "replication.policy=on_commit", "--coordinator-set", "replication.reassign_after=10s")
	secret := b.newAgent("mover")
	b.as(secret, "ExecutionService/RunShell", map[string]any{"command": "echo kept > f", "options": map[string]any{"runner": "r1", "idempotencyKey": "make"}}, nil)
	type listed struct {
		Workspaces []struct {
			ID, Runner, State string
			Head              struct{ Seq string }
			Replication       struct{ Runner, Seq string }
		}
	}
	find := func() (l listed) {
		b.as(secret, "WorkspaceService/ListWorkspaces", map[string]any{}, &l)
		if len(l.Workspaces) != 1 {
			t.Fatalf("workspaces %+v", l)
		}
		return l
	}
	waittest.Until(b.t, "the head is replicated", func() bool {
		ws := find().Workspaces[0]
		return ws.Head.Seq != "" && ws.Replication.Seq == ws.Head.Seq && ws.Replication.Runner != ""
	})
	b.run("kill", "r1")
	waittest.Until(b.t, "it is on another runner", func() bool { ws := find().Workspaces[0]; return ws.Runner != "r1" && ws.State == "ready" })
	var out struct{ Execution execution }
	b.as(secret, "ExecutionService/RunShell", map[string]any{"command": "cat f", "options": map[string]any{"idempotencyKey": "read", "firstUse": true}}, &out)
	if text := b.ended(secret, out.Execution.ID).Stdout.Text; text != "kept\n" {
		t.Errorf("its file has %q", text)
	}
	b.run("start", "r1")
}

// Transfers take no more of a runner's network than transfers.bandwidth.
func TestTransfersKeepToTheBandwidth(t *testing.T) {
	t.Parallel()
	const rate, size = 4 << 20, 16 << 20
	b := up(t, "--coordinators", "1", "--runners", "2", "--runner-set", "transfers.bandwidth=4MiB")
	secret := b.newAgent("copier")
	ids := map[string]string{}
	for _, runner := range []string{"r1", "r2"} {
		b.sh(secret, runner, "head -c 16M /dev/urandom > f")
	}
	var all struct{ Workspaces []struct{ ID, Runner string } }
	b.as(secret, "WorkspaceService/ListWorkspaces", map[string]any{}, &all)
	for _, ws := range all.Workspaces {
		ids[ws.Runner] = ws.ID
	}
	began := time.Now()
	var started struct{ Transfer transfer }
	b.as(secret, "TransferService/StartTransfer", map[string]any{"source": ids["r1"], "target": ids["r2"], "idempotencyKey": "copy",
		"mappings": []map[string]any{{"source": "f", "target": "copy"}}}, &started)
	var got struct{ Transfer transfer }
	waittest.Until(b.t, "the transfer has ended", func() bool {
		b.as(secret, "TransferService/GetTransfer", map[string]any{"transferId": started.Transfer.ID}, &got)
		return got.Transfer.ended()
	})
	took := time.Since(began)
	if got.Transfer.State != "completed" {
		t.Fatalf("%+v", got.Transfer)
	}
	// A second's worth may go at once at the beginning.
	if least := time.Duration(size/rate-1) * time.Second; took < least {
		t.Errorf("%d bytes at %d a second took %v, less than %v", size, rate, took, least)
	}
	if from, to := b.entries(secret, ids["r1"])["f"], b.entries(secret, ids["r2"])["copy"]; from.Digest == "" || from.Digest != to.Digest {
		t.Errorf("copied %s to %s", from.Digest, to.Digest)
	}
}
