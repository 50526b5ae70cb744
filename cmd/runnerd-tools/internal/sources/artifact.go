package sources

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"strings"

	"skerry.internal/cmd/runnerd-tools/internal/remote"
	"skerry.internal/internal/api/toolspec"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// declare records a download as an artifact, or adds a warning to the job. A server
// chooses the name, so the file never becomes a version of an artifact from elsewhere.
func (d *downloader) declare(ctx context.Context, home remote.Workspace, c toolspec.Candidate, job *toolspec.DownloadJob) {
	req := &skerryv1.DeclareArtifactsRequest{Workspace: home.At, Paths: []string{job.FinalPath}, Description: origin(d.source, job.JobID, c)}
	for _, req.Name = range []string{fileName(c), job.JobID + "/" + fileName(c)} {
		res, err := remote.Call(ctx, home.API.Artifacts.DeclareArtifacts, req)
		if err != nil {
			job.Warning = "no artifact was recorded: " + err.Error()
			return
		}
		declared := res.Results[0]
		if a := declared.Artifact; a != nil {
			job.ArtifactID, job.ArtifactName, job.Warning = a.Id, a.Name, ""
			return
		}
		if job.Warning = "no artifact was recorded: " + declared.Message; declared.Problem.GetReason() != problem.VersionConflict {
			return
		}
	}
}

// origin describes where a file came from. The URL has no query, which often holds a key.
func origin(source, job string, c toolspec.Candidate) string {
	address, _ := url.Parse(strings.TrimSpace(c.SourceURL)) // it was fetched
	address.RawQuery, address.Fragment = "", ""
	text := fmt.Sprintf("mcp_download from %s: %.400s; license: %.60s; job: %s", source, address, cmp.Or(c.License, "unknown"), job)
	if c.RecordID != "" {
		text += fmt.Sprintf("; record: %.50s", c.RecordID)
	}
	return text
}
