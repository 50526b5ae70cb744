package rpc

import (
	"context"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/files/move"
	"skerry.internal/runnerd/transfer"
	"skerry.internal/runnerd/workspace"
)

// transfers is TransferControlService.
type transfers struct {
	name       string
	transfers  *transfer.Manager
	mover      move.Mover
	envCalls   environmentCalls
	workspaces *workspace.Manager
	status     func(*workspace.Workspace) *skerryv1.Workspace
	polled     *atomic.Bool // see pilot
}

// SetGrantKeys implements TransferControlService.
func (s transfers) SetGrantKeys(ctx context.Context, req *connect.Request[skerryv1.SetGrantKeysRequest]) (*connect.Response[skerryv1.SetGrantKeysResponse], error) {
	return answer(&skerryv1.SetGrantKeysResponse{}, s.transfers.SetGrantKeys(ctx, req.Msg.GetKeys()))
}

// PrepareTransfer implements TransferControlService.
func (s transfers) PrepareTransfer(ctx context.Context, req *connect.Request[skerryv1.PrepareTransferRequest]) (*connect.Response[skerryv1.PrepareTransferResponse], error) {
	return answer(s.transfers.Prepare(ctx, req.Msg))
}

// ReleaseTransfer implements TransferControlService.
func (s transfers) ReleaseTransfer(ctx context.Context, req *connect.Request[skerryv1.ReleaseTransferRequest]) (*connect.Response[skerryv1.ReleaseTransferResponse], error) {
	return answer(&skerryv1.ReleaseTransferResponse{}, s.transfers.Release(ctx, req.Msg.GetTransferId()))
}

// RunTransfer implements TransferControlService.
func (s transfers) RunTransfer(ctx context.Context, req *connect.Request[skerryv1.RunTransferRequest]) (*connect.Response[skerryv1.RunTransferResponse], error) {
	wait := min(time.Duration(req.Msg.GetWaitMs())*time.Millisecond, transfer.Wait)
	status, err := s.transfers.Run(ctx, req.Msg, wait)
	return answer(&skerryv1.RunTransferResponse{Status: status}, err)
}

// StopTransfer implements TransferControlService.
func (s transfers) StopTransfer(ctx context.Context, req *connect.Request[skerryv1.StopTransferRequest]) (*connect.Response[skerryv1.StopTransferResponse], error) {
	status, err := s.transfers.Stop(ctx, req.Msg.GetTransferId())
	return answer(&skerryv1.StopTransferResponse{Status: status}, err)
}

// ListTransferFiles implements TransferControlService.
func (s transfers) ListTransferFiles(ctx context.Context, req *connect.Request[skerryv1.ListTransferFilesRequest]) (*connect.Response[skerryv1.ListTransferFilesResponse], error) {
	return answer(s.transfers.Files(ctx, req.Msg))
}

// OfferReplica implements TransferControlService.
func (s transfers) OfferReplica(ctx context.Context, req *connect.Request[skerryv1.OfferReplicaRequest]) (*connect.Response[skerryv1.OfferReplicaResponse], error) {
	return answer(s.mover.Offer(ctx, req.Msg))
}

// PullReplica implements TransferControlService.
func (s transfers) PullReplica(ctx context.Context, req *connect.Request[skerryv1.PullReplicaRequest]) (*connect.Response[skerryv1.PullReplicaResponse], error) {
	return answer(s.transfers.PullReplica(ctx, req.Msg))
}

// DropReplica implements TransferControlService.
func (s transfers) DropReplica(ctx context.Context, req *connect.Request[skerryv1.DropReplicaRequest]) (*connect.Response[skerryv1.DropReplicaResponse], error) {
	return answer(&skerryv1.DropReplicaResponse{}, s.transfers.DropReplica(ctx, req.Msg.GetWorkspace()))
}

// AdoptWorkspace implements TransferControlService.
func (s transfers) AdoptWorkspace(ctx context.Context, req *connect.Request[skerryv1.AdoptWorkspaceRequest]) (*connect.Response[skerryv1.AdoptWorkspaceResponse], error) {
	res, err := s.mover.Adopt(ctx, req.Msg)
	if err != nil {
		return nil, err
	}
	res.Workspace.Runner = s.name
	return connect.NewResponse(res), nil
}

// FenceWorkspaces implements TransferControlService. What runs in a workspace
// that went on elsewhere is cancelled; its end is committed to the branch.
func (s transfers) FenceWorkspaces(ctx context.Context, req *connect.Request[skerryv1.FenceWorkspacesRequest]) (*connect.Response[skerryv1.FenceWorkspacesResponse], error) {
	out := &skerryv1.FenceWorkspacesResponse{}
	for _, f := range req.Msg.GetFences() {
		w := s.workspaces.Open(f.GetWorkspace())
		if w == nil {
			continue
		}
		if f.GetIfUnused() {
			if err := w.FenceUnused(ctx, f.GetEpoch()); err != nil {
				return nil, err
			}
		}
		planned := w.Fenced() || s.polled.Load() // a move fences its source first, and a pilot keeps no branch
		if fenced, err := s.mover.Fence(ctx, w, f.GetEpoch()); err != nil {
			return nil, err
		} else if fenced && !planned {
			s.mover.Log.Warn("workspace fenced: it moved to another runner, and is kept here as a branch", "workspace", w.ID, "epoch", w.Epoch(), "fence", f.GetEpoch())
		}
		branch, err := s.workspaces.AtEpoch(ctx, w.ID, min(w.Epoch(), f.GetEpoch()-1))
		if err != nil {
			return nil, err
		}
		if branch != nil {
			out.Workspaces = append(out.Workspaces, s.status(branch))
		}
	}
	return connect.NewResponse(out), nil
}

func answer[T any](msg *T, err error) (*connect.Response[T], error) {
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(msg), nil
}
