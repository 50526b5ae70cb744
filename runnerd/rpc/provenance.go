package rpc

import (
	"context"
	"path"
	"slices"

	"connectrpc.com/connect"

	"skerry.internal/envmgr"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/files/recipe"
	"skerry.internal/runnerd/workspace"
)

const unknownSource = "unknown"

// GetFileProvenance implements FileService. Where a transfer took a file from is
// for the coordinator to add.
func (s files) GetFileProvenance(ctx context.Context, req *connect.Request[skerryv1.GetFileProvenanceRequest]) (*connect.Response[skerryv1.GetFileProvenanceResponse], error) {
	limit, err := limited("limit", req.Msg.Limit, 20, 100)
	if err != nil {
		return nil, err
	}
	w, err := workspaceOf(ctx, s.workspaces, req.Header())
	if err != nil {
		return nil, err
	}
	found, next, err := w.FileHistory(ctx, req.Msg.Path, req.Msg.PageToken, limit)
	if err != nil {
		return nil, err
	}
	out := &skerryv1.GetFileProvenanceResponse{NextPageToken: next}
	if req.Msg.PageToken == "" {
		if out.File, err = headFile(ctx, w, req.Msg.Path); err != nil {
			return nil, err
		}
		if out.File == nil && len(found) == 0 && next == "" {
			return nil, problem.Missing("path", "no such file in the history that is kept")
		}
		out.Source = unknownSource
		if len(found) > 0 && found[0].Change != workspace.FileKept {
			out.Source = found[0].GetRevision().GetSourceKind()
			if ambiguous(found[0].GetRevision(), req.Msg.Path) {
				out.Source = "overlapping"
			}
		}
	}
	for _, r := range found {
		origin, err := s.origin(ctx, w.Agent, req.Msg.Path, r)
		if err != nil {
			return nil, err
		}
		out.Revisions = append(out.Revisions, origin)
	}
	return connect.NewResponse(out), nil
}

// headFile is the path as it is now; nil when it is not there. As in the
// history, symlinks are not followed.
func headFile(ctx context.Context, w *workspace.Workspace, path string) (*skerryv1.FileInfo, error) {
	v, err := w.View(ctx, "")
	if err != nil {
		return nil, err
	}
	entry, at, err := v.Lookup(ctx, path, false)
	if problem.Of(err).GetReason() == problem.NotFound {
		return nil, nil //nolint:nilnil // not there, as the comment says
	}
	if err != nil {
		return nil, err
	}
	return workspace.FileInfo(at, entry), nil
}

// origin adds what the runner knows of who made a revision. What made the oldest
// one that is kept is not known.
func (s files) origin(ctx context.Context, agent, path string, r *skerryv1.FileRevision) (*skerryv1.FileOrigin, error) {
	out := &skerryv1.FileOrigin{Revision: r}
	if r.Change == workspace.FileKept {
		out.Expired = []string{"history"}
		return out, nil
	}
	revision := r.GetRevision()
	uncertain := ambiguous(revision, path)
	if revision.GetSourceKind() == "transfer" {
		out.Transfer = &skerryv1.TransferOrigin{TransferId: revision.GetSource()}
	}
	for _, id := range workspace.Authors(revision) {
		e, err := s.queries.Get(ctx, agent, id)
		if err != nil && problem.Of(err).GetReason() != problem.NotFound { // records expire
			return nil, err
		}
		author := &skerryv1.ExecutionOrigin{ExecutionId: id, Command: e.GetCommand(), Environment: e.GetEnvironment(), Runner: e.GetRunner(), State: e.GetState()}
		if uncertain {
			out.Overlapping = append(out.Overlapping, author)
		} else if e == nil {
			out.Expired = []string{"execution"}
		} else if id == revision.GetSource() {
			out.Execution = author
		}
	}
	if use := out.Execution.GetEnvironment(); use != nil && s.environments != nil {
		if _, _, err := s.environments.Revision(ctx, envmgr.Caller{Agent: agent, Admin: true}, use.GetRevisionId()); recipe.Expired(err) {
			out.Expired = []string{"environment"}
		}
	}
	return out, nil
}

// ambiguous reports whether something other than a revision's source may have
// changed the path.
func ambiguous(r *skerryv1.Revision, name string) bool {
	named := slices.Contains([]string{"write", "edit", "upload", "delete"}, r.GetSourceKind()) && path.Clean(r.GetSource()) == path.Clean(name)
	return len(r.GetOverlapping()) > 0 && !named
}
