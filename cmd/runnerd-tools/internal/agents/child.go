package agents

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"skerry.internal/cmd/runnerd-tools/internal/remote"
	"skerry.internal/cmd/runnerd-tools/internal/toolkit"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Up to this many outputs are copied one by one. Each costs a commit.
const maxSingleOutputs = 32

// deniedTools delegate, or have effects that outlast the task.
var deniedTools = []string{"task", "task_*", "agent_*", "invoke_agent", "fork_agent", "create_*", "timer_*", "read_inbox"}

// child is the identity and workspace with which a task runs.
type child struct {
	task      *task
	token     remote.Token
	home, own remote.Workspace
}

func newChild(ctx context.Context, w *toolkit.Worker, home remote.Workspace, t *task) (*child, error) {
	def := t.Session.Def
	req := &skerryv1.CreateTokenRequest{Subject: t.Call.Agent, Description: t.ID, Policy: &skerryv1.ToolPolicy{Tools: def.Tools, DeniedTools: deniedTools}}
	switch def.Mode {
	case scratch:
		req.Subject = remote.ChildName(t.Call.Agent, t.Call.Workspace, fmt.Sprint("task", t.Slot))
	case isolated:
		req.Subject = remote.ChildName(t.Call.Agent, t.Call.Workspace, fmt.Sprintf("sub-%08x", crc32.ChecksumIEEE([]byte(def.ID))))
	}
	token, err := remote.Mint(ctx, home.API, req, time.Until(t.Deadline)+time.Hour)
	if err != nil {
		return nil, fmt.Errorf("create the subagent's token: %w", err)
	}
	return &child{t, token, home, remote.Workspace{API: w.API(token.Credential)}}, nil
}

// prepare sets up the workspace, unless the task is resumed.
func (c *child) prepare(ctx context.Context) error {
	t := c.task
	if t.Session.Def.Mode == shared || t.Staged != nil {
		return nil
	}
	if err := c.place(ctx); err != nil || t.Session.Def.Mode == isolated {
		return err
	}
	if err := errors.Join(remote.CancelExecutions(ctx, c.own.API, ""), c.own.Clear(ctx)); err != nil {
		return fmt.Errorf("clear the subagent's workspace: %w", err)
	}
	for _, path := range t.Inputs {
		if err := c.home.Copy(ctx, path, c.own, path); err != nil {
			return fmt.Errorf("copy %s: %w", path, err)
		}
	}
	list, err := c.own.List(ctx)
	if err == nil {
		t.Staged = &list.Snapshot
	}
	return err
}

// place gives a new child a workspace on its parent's runner, which has the same tool services.
func (c *child) place(ctx context.Context) error {
	for range 2 {
		list, err := remote.Call(ctx, c.own.API.Workspaces.ListWorkspaces, &skerryv1.ListWorkspacesRequest{})
		if err != nil {
			return err
		}
		if len(list.Workspaces) > 0 {
			c.task.Workspace = list.Workspaces[0].Id
			return nil
		}
		if _, err := remote.Call(ctx, c.own.API.Files.ListFiles, &skerryv1.ListFilesRequest{Workspace: &skerryv1.WorkspaceSelector{Runner: c.task.Call.Runner}}); err != nil {
			return err
		}
	}
	return errors.New("the subagent has no workspace")
}

// collect stops commands that must not continue, and returns a scratch workspace's outputs to the parent.
func (c *child) collect(ctx context.Context, aborted bool) error {
	t := c.task
	if t.Staged == nil {
		if aborted {
			return remote.CancelExecutions(ctx, c.own.API, t.ID)
		}
		return nil
	}
	if err := remote.CancelExecutions(ctx, c.own.API, ""); err != nil {
		return err
	}
	list, err := c.own.List(ctx)
	if err != nil || len(list.Files) == 0 || list.Snapshot == *t.Staged {
		return err
	}
	dir := "agents/" + t.AgentID + "/outputs/" + t.ID
	if err = c.home.CheckDir(ctx, dir); err == nil && (len(t.Inputs) == 0 || !c.copyChanged(ctx, dir)) {
		err = c.own.Copy(ctx, "", c.home, dir)
	}
	if err != nil {
		return fmt.Errorf("the outputs remain in snapshot %s of workspace %s: %w", list.Snapshot, t.Workspace, err)
	}
	t.OutputPath = dir
	return nil
}

// copyChanged tries to copy the outputs without the inputs, and reports whether it did.
func (c *child) copyChanged(ctx context.Context, dir string) bool {
	diff, err := remote.Call(ctx, c.own.API.Workspaces.Diff, &skerryv1.DiffRequest{From: *c.task.Staged})
	outputs := slices.Concat(diff.GetChanges().GetCreated(), diff.GetChanges().GetModified())
	fails := func(path string) bool { return c.own.Copy(ctx, path, c.home, dir+"/"+path) != nil }
	return err == nil && !diff.Changes.GetTruncated() && len(outputs) <= maxSingleOutputs && !slices.ContainsFunc(outputs, fails)
}
