package routing

import (
	"context"
	"path"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// GetFileProvenance implements FileServiceHandler. The runner knows the commits
// and executions, the coordinators where transfers came from, and
// artifacts.
func (s *FileService) GetFileProvenance(ctx context.Context, req *connect.Request[skerryv1.GetFileProvenanceRequest]) (*connect.Response[skerryv1.GetFileProvenanceResponse], error) {
	to, err := s.Router.RouteRecords(ctx, req.Msg.GetWorkspace())
	if err != nil {
		return nil, err
	}
	res, err := Forward(ctx, to, req.Msg, to.Link.Files.GetFileProvenance, Reads)
	if err != nil {
		return nil, err
	}
	view := s.Store.Read()
	for _, r := range res.Msg.GetRevisions() {
		if t := r.GetTransfer(); t != nil {
			traceTransfer(t, view.Transfer(t.GetTransferId()), to.Workspace.GetId(), req.Msg.GetPath())
		}
		s.TraceArtifacts(auth.Caller(ctx), view, r)
	}
	return res, nil
}

// traceTransfer adds where a transfer into a workspace took the file at p from.
func traceTransfer(t *skerryv1.TransferOrigin, record *raftlogv1.Transfer, workspace, p string) {
	if record == nil || record.GetTarget() != workspace {
		return
	}
	p = path.Clean(p)
	for _, m := range record.GetMappings() {
		target := path.Clean(m.GetTarget())
		below, ok := strings.CutPrefix(p+"/", target+"/")
		if target == "." { // all of the workspace
			below, ok = p, true
		}
		if !ok {
			continue
		}
		t.SourceWorkspace, t.SourceRunner, t.SourceSnapshot = record.GetSource(), record.GetSourceRunner(), record.GetSnapshot()
		t.SourcePath = path.Join(m.GetSource(), below)
		return
	}
}
