package artifact

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/exec/routing"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

type grants interface {
	SignGrant(root, source, audience string) (string, error)
}

type leadership interface {
	CheckDiverged() error
	Confirm(ctx context.Context) error
}

type placer interface {
	Choose(ws *raftlogv1.Workspace, fits func(runner string) bool) string
}

type quota interface {
	MakeRoom(id auth.Identity, record proto.Message) error
}

type replicator interface {
	PolicyOf(ws *raftlogv1.Workspace) (policy string, interval time.Duration)
}

type router interface {
	RouteWrite(ctx context.Context, sel *skerryv1.WorkspaceSelector, req proto.Message) (routing.Target, error)
	RouteRecords(ctx context.Context, sel *skerryv1.WorkspaceSelector) (routing.Target, error)
	RouteSelector(ctx context.Context, sel *skerryv1.WorkspaceSelector) (routing.Target, error)
}
