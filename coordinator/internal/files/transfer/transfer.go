// Package transfer copies files between workspaces.
package transfer

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/access/auth"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

type quota interface {
	MakeRoom(id auth.Identity, record proto.Message) error
}

type router interface {
	Admit(ctx context.Context, ws *raftlogv1.Workspace) (*raftlogv1.Workspace, error)
	LiveWorkspace(ctx context.Context, ws *raftlogv1.Workspace, timeout time.Duration) *skerryv1.Workspace
}
