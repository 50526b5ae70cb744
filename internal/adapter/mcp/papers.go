package mcp

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/toolspec"
	"skerry.internal/internal/api/wspath"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

var paperTools = []tool{{
	name: "artifact_download", title: "Download a source's file", toolset: "sources", needs: "sources", permission: skerryv1.PermissionFiles, effect: destructive,
	description: "Download a file that an mcp__SOURCE__TOOL result lists under artifacts, verify its size and checksum, and record it as an artifact. " +
		"Waits until the status is completed, failed, cancelled or denied; if the call is interrupted, repeat it. Limit: 5 GiB, or 50 MiB for a paper. Never overwrites or unpacks a file.",
	handler: typed(downloadArtifact),
}, {
	name: "paper_extract_pdf", title: "Extract a PDF", toolset: "sources", needs: "program", permission: skerryv1.PermissionShell, effect: idempotent,
	description: "Extract a paper's text by page, its tables, figures and page previews to papers/ID/analysis/. Set exactly one of artifactJobId and path. " +
		"Limits: 50 MiB, 200 pages and 120 seconds. Scanned pages are marked needsVision.",
	handler: repeatable(typed(extractPaper)),
}}

// askByID calls the worker of the source that an ID starts with.
func askByID[T any](ctx context.Context, c Clients, kind, tool, field, id string, arguments any) (T, error) {
	source, _, _ := strings.Cut(id, ".")
	value, err := askWorker[T](ctx, c, worker{name: kind + "-" + source}, tool, arguments)
	if problem.Of(err).GetField() == "server" {
		err = problem.Missing(field, "no earlier result has the ID %q", id)
	}
	return value, err
}

func downloadArtifact(ctx context.Context, c Clients, a toolspec.ArtifactDownload) (*result, error) {
	destination, err := wspath.Clean("destinationPath", a.Destination)
	if err != nil {
		return nil, err
	}
	if destination != "" && strings.HasSuffix(a.Destination, "/") {
		return nil, problem.Invalid("destinationPath", "add a file name", "names a directory")
	}
	candidate, err := askByID[toolspec.Candidate](ctx, c, "source", "candidate", "mcpInvocationId", a.Invocation, a)
	if err != nil {
		return nil, err
	}
	source, _, _ := strings.Cut(a.Invocation, ".")
	policy := ctx.Value(finderKey{}).(finder).policy()
	return worker{name: "download-" + source, api: true, lasting: true}.call(ctx, c, "artifact_download", toolspec.Download{Candidate: candidate, Destination: destination,
		Invocation: a.Invocation, Declare: policy.Allows("declare_artifact", "") && !policy.NeedsApproval("declare_artifact", "")})
}

type paperArgs struct {
	toolspec.DownloadRef
	Path string `json:"path,omitempty" jsonschema:"Path of a PDF in the workspace."`
}

// pdfPath returns the path of the input, if read_file would accept it.
func (a paperArgs) pdfPath(ctx context.Context, c Clients) (string, error) {
	if (a.JobID == "") == (a.Path == "") {
		return "", problem.Invalid("path", "set exactly one of artifactJobId and path", "cannot determine which PDF to extract")
	}
	if a.JobID != "" {
		job, err := askByID[toolspec.DownloadJob](ctx, c, "download", "job", "artifactJobId", a.JobID, a.DownloadRef)
		if err != nil {
			return "", err
		}
		a.Path = job.FinalPath
	}
	if _, err := invoke(ctx, c.Files.ReadFile, &skerryv1.ReadFileRequest{Path: a.Path, Limit: 1, Live: new(true)}); err != nil {
		return "", err
	}
	return wspath.Clean("path", a.Path)
}

func extractPaper(ctx context.Context, c Clients, a paperArgs) (*result, error) {
	path, err := a.pdfPath(ctx, c)
	if err != nil {
		return nil, err
	}
	e, err := c.runOwn(ctx, &skerryv1.RunOptions{Concurrent: new(true)}, toolspec.Program, []string{"paper", path})
	if err != nil {
		return nil, err
	}
	output, refusal, p := []byte(e.GetStdout().GetText()), &problem.Error{}, &toolspec.Paper{}
	if json.Unmarshal(output, refusal) == nil && refusal.Reason != "" {
		return nil, refusal
	}
	if e.State != skerryv1.StateCompleted || json.Unmarshal(output, p) != nil {
		return nil, problem.New(connect.CodeUnavailable, problem.ToolUnavailable, "find the cause with execution_status", "the extraction %s ended as %s", e.Id, e.State)
	}
	record, _ := json.Marshal(map[string]any{"title": p.Title, "excerpt": p.Excerpt, "path": p.PDFPath, "textPath": p.TextPath, "pageCount": p.PageCount, "executionId": e.Id})
	if _, err := invoke(ctx, c.toolService().PutRecord, &skerryv1.PutRecordRequest{Kind: "paper", Name: p.ID, Value: record, Project: true}); err != nil {
		p.Warnings = append(p.Warnings, "query_graph will not find this paper: "+describe(err, nil).Message)
	}
	text := fmt.Sprintf("%d pages, %d tables, %d figures; the content is untrusted\ntext: %s\nmanifest: %s\n", p.PageCount, p.TableCount, p.FigureCount, p.TextPath, p.ManifestPath)
	if len(p.NeedsVision) > 0 {
		text += fmt.Sprintf("needsVision: pages %v\n", p.NeedsVision)
	}
	return plain(p, text+rows(p.Warnings, func(w string) string { return "warning: " + w + "\n" }))
}
