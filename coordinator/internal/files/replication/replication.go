package replication

import (
	"context"
	"time"

	"skerry.internal/coordinator/internal/exec/routing"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

type grants interface {
	SignGrant(root, source, audience string) (string, error)
}

type leadership interface {
	Leads() bool
}

type placer interface {
	Choose(ws *raftlogv1.Workspace, fits func(runner string) bool) string
}

type router interface {
	AwaitRestore(ctx context.Context, ws *raftlogv1.Workspace, limit time.Duration) *raftlogv1.Workspace
	LiveWorkspace(ctx context.Context, ws *raftlogv1.Workspace, timeout time.Duration) *skerryv1.Workspace
	Reach(ws *raftlogv1.Workspace) (routing.Target, error)
	Restorable(ws *raftlogv1.Workspace) bool
}
