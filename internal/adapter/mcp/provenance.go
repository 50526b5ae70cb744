package mcp

import (
	"context"
	"fmt"

	"skerry.internal/internal/api/outcome"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

var provenanceTools = []tool{{
	name: "get_file_provenance", title: "Show a file's origin", toolset: "files", permission: skerryv1.PermissionFiles, effect: readOnly,
	description: "Show a file's SHA-256, size and the commits that changed it, newest first. Each commit names its source: an execution (with command and environment), " +
		"a tool, an upload, an artifact or a transfer. Also lists artifact versions with the same content. A source older than the retained history is reported as expired.",
	handler: typed(func(ctx context.Context, c Clients, a struct {
		Path   string `json:"path" jsonschema:"File path, relative to the workspace."`
		Cursor string `json:"cursor,omitempty" jsonschema:"Cursor from the previous page. Keep the other parameters unchanged."`
	}) (*result, error) {
		return forward(ctx, c.Files.GetFileProvenance, &skerryv1.GetFileProvenanceRequest{Path: a.Path, PageToken: a.Cursor}, func(p *skerryv1.GetFileProvenanceResponse) string {
			for _, r := range p.Revisions {
				boundCommand(r.GetExecution().GetCommand(), 500)
				for _, e := range r.Overlapping {
					boundCommand(e.Command, 500/len(r.Overlapping))
				}
				boundSkipped(r.GetRevision().GetRevision().GetSnapshot(), 0)
			}
			head := pathText(a.Path)
			if f := p.File; f != nil {
				head += fmt.Sprintf(": %s, %d bytes, %s; made by: %s", f.Type, f.Size, f.Digest, p.Source)
			} else if p.Source != "" {
				head += ": no longer exists"
			}
			return head + "\n" + rows(p.Revisions, originText) + nextPage(ctx, p.NextPageToken)
		})
	}),
}}

func originText(o *skerryv1.FileOrigin) string {
	r := o.GetRevision()
	out := fmt.Sprintf("%s  %s", stamp(r.GetRevision().GetTime()), r.GetChange())
	if d := r.GetFile().GetDigest(); d != "" {
		out += ", " + d
	}
	switch e, t := o.GetExecution(), o.GetTransfer(); {
	case r.GetChange() == "kept":
		out += ", the oldest retained commit: source unknown"
	case len(o.GetOverlapping()) > 0:
		var candidates []string
		for _, e := range o.Overlapping {
			candidates = append(candidates, e.ExecutionId+" ("+asked(e.Command)+")")
		}
		out += fmt.Sprintf(", author uncertain: committed by %s; overlapping executions: %s", r.GetRevision().GetSourceKind(), firstOf(candidates, len(candidates)))
	case e != nil:
		out += fmt.Sprintf(", by execution %s on %s: %s", e.ExecutionId, e.Runner, asked(e.Command))
		if use := e.Environment; use != nil {
			out += fmt.Sprintf(" (environment %s, revision %d, %s)", pathText(use.Name), use.Revision, use.RevisionId)
		}
	case t.GetSourceWorkspace() != "":
		out += fmt.Sprintf(", by transfer %s from workspace %s on %s, path %s, snapshot %s", t.TransferId, t.SourceWorkspace, t.SourceRunner, pathText(t.SourcePath), t.SourceSnapshot)
	case o.GetArtifact().GetName() != "":
		out += fmt.Sprintf(", a copy of artifact %s, version %d (%s)", pathText(o.GetArtifact().GetName()), o.GetArtifact().GetVersion(), o.GetArtifact().GetVersionId())
	default:
		out += fmt.Sprintf(", by %s %s", r.GetRevision().GetSourceKind(), pathText(clipText(r.GetRevision().GetSource(), 500)))
	}
	if expired := outcome.Expired(o); expired != "" {
		out += "; " + pathText(expired)
	}
	for _, v := range o.GetArtifactVersions() {
		out += fmt.Sprintf("; is version %d of artifact %s", v.GetVersion(), pathText(v.GetName()))
	}
	return out + "\n"
}
