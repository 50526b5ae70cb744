package routing

import (
	"cmp"
	"context"
	"path"
	"slices"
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
	if to.Workspace.GetVisitHome() != "" {
		s.addAuthors(ctx, res.Msg.GetRevisions())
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

// addAuthors describes the executions that a visited runner has no record of, because they ran before the visit.
func (s *FileService) addAuthors(ctx context.Context, origins []*skerryv1.FileOrigin) {
	known := map[string]*skerryv1.ExecutionOrigin{}
	find := func(id string) *skerryv1.ExecutionOrigin {
		if _, asked := known[id]; !asked {
			known[id] = nil
			if e, err := s.Executions.Read(ctx, id, 0); err == nil {
				known[id] = &skerryv1.ExecutionOrigin{ExecutionId: id, Command: e.GetCommand(), Environment: e.GetEnvironment(), Runner: e.GetRunner(), State: e.GetState()}
			}
		}
		return known[id]
	}
	for _, o := range origins {
		for i, other := range o.GetOverlapping() {
			if other.GetState() == "" {
				o.Overlapping[i] = cmp.Or(find(other.GetExecutionId()), other)
			}
		}
		if o.GetExecution() != nil || !slices.Contains(o.GetExpired(), "execution") {
			continue
		}
		o.Execution = find(o.GetRevision().GetRevision().GetSource())
		if o.Execution != nil {
			o.Expired = nil
		}
	}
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
