package mcp

import (
	"context"
	"fmt"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/action"
	"skerry.internal/internal/api/outcome"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Artifacts keeps files that agents of a project share.
type Artifacts interface {
	DeclareArtifacts(context.Context, *connect.Request[skerryv1.DeclareArtifactsRequest]) (*connect.Response[skerryv1.DeclareArtifactsResponse], error)
	ListArtifacts(context.Context, *connect.Request[skerryv1.ListArtifactsRequest]) (*connect.Response[skerryv1.ListArtifactsResponse], error)
	ReadArtifact(context.Context, *connect.Request[skerryv1.ReadArtifactRequest]) (*connect.Response[skerryv1.ReadArtifactResponse], error)
	CopyArtifact(context.Context, *connect.Request[skerryv1.CopyArtifactRequest]) (*connect.Response[skerryv1.CopyArtifactResponse], error)
}

const (
	// shownArtifacts and shownDescription bound a list.
	shownArtifacts   = 100
	shownDescription = 200
	// shownAuthors limits the commands in the result of a declaration. Each gets at least shortAuthor.
	shownAuthors = 10_000
	shortAuthor  = 100
)

// versionArgs select a version of an artifact.
type versionArgs struct {
	ID      string `json:"artifact_id,omitempty" jsonschema:"Artifact ID. Set exactly one of artifact_id and name."`
	Name    string `json:"name,omitempty" jsonschema:"Artifact name within the project."`
	Version uint32 `json:"version,omitempty" min:"1" max:"2147483648" jsonschema:"Version number. Default: the latest."`
}

func (a versionArgs) selector() (*skerryv1.ArtifactSelector, error) {
	if (a.ID == "") == (a.Name == "") {
		return nil, problem.Invalid("artifact_id", "use an ID or a name from list_artifacts", "exactly one of artifact_id and name is required")
	}
	return &skerryv1.ArtifactSelector{Id: a.ID, Name: a.Name, Version: a.Version}, nil
}

var artifactTools = []tool{{
	name: "declare_artifact", title: "Declare an artifact", toolset: "artifacts", permission: skerryv1.PermissionFiles, effect: idempotent,
	description: "Publish committed files or directories as artifacts, which all agents in the project can read and which outlive the workspace. " +
		"Versions are immutable: declaring a file again adds a version if its content changed. A version keeps the command and inputs that made it. Each file succeeds or fails independently.",
	handler: typed(func(ctx context.Context, c Clients, a struct {
		Path        *string  `json:"path,omitempty" jsonschema:"File or directory, relative to the workspace. Set exactly one of path and paths."`
		Paths       []string `json:"paths,omitempty" max:"50" jsonschema:"1 to 50 file paths."`
		Name        string   `json:"name,omitempty" bytes:"255" jsonschema:"Artifact name, for a single file, such as tables/d.csv. Default: the file's name, or its path if two files share a name."`
		Description string   `json:"description,omitempty" bytes:"1000" jsonschema:"Description, at most 1000 bytes."`
		Base        string   `json:"base_version_id,omitempty" jsonschema:"For a single file: ID of the artifact's latest version. Required if that version came from another workspace or path."`
		NoRecipe    bool     `json:"no_recipe,omitempty" jsonschema:"Do not keep the command and its inputs, which count toward the quota."`
		NoChain     bool     `json:"no_chain,omitempty" jsonschema:"Keep only the last command, without the earlier steps and their files."`
		Execution   string   `json:"execution_id,omitempty" jsonschema:"The candidate that made the file, if an earlier call listed candidates."`
	}) (*result, error) {
		if (a.Path == nil) == (a.Paths == nil) {
			return nil, problem.Invalid("path", "use path for one file or paths for several", "exactly one of path and paths is required")
		}
		if a.Path != nil {
			a.Paths = []string{*a.Path}
		}
		res, err := invoke(ctx, c.Artifacts.DeclareArtifacts, &skerryv1.DeclareArtifactsRequest{Paths: a.Paths, Name: a.Name, Description: a.Description, BaseVersionId: a.Base, NoRecipe: a.NoRecipe, NoChain: a.NoChain, ExecutionId: a.Execution})
		if err != nil {
			return nil, err
		}
		if list := res.GetResults(); len(list) == 1 && list[0].GetProblem() != nil {
			if a.Path != nil && strings.HasPrefix(list[0].Problem.Field, "paths") {
				list[0].Problem.Field = "path"
			}
			return nil, undeclared(list[0])
		}
		return declaredResult(ctx, res)
	}),
}, {
	name: "list_artifacts", title: "List artifacts", toolset: "artifacts", permission: skerryv1.PermissionFiles, effect: readOnly,
	description: "List the artifacts of all agents in the project, sorted by name, with the origin and time of each one's latest version.",
	handler: typed(func(ctx context.Context, c Clients, a struct {
		Cursor string `json:"cursor,omitempty" jsonschema:"Cursor from the previous page."`
	}) (*result, error) {
		req := &skerryv1.ListArtifactsRequest{Limit: shownArtifacts, PageToken: a.Cursor}
		page, err := fitPage(ctx, c.Artifacts.ListArtifacts, req, &req.Limit, artifactText, maxJSON, func(r *skerryv1.ListArtifactsResponse) []*skerryv1.Artifact {
			for _, artifact := range r.Artifacts {
				clipArtifact(artifact)
				if status := artifact.GetLatest().GetRecipe(); status != nil {
					status.Reason = "" // get_recipe has it
				}
			}
			return r.Artifacts
		})
		if err != nil {
			return nil, err
		}
		return message(page, fmt.Sprintf("%d artifacts\n", len(page.Artifacts))+rows(page.Artifacts, artifactText)+nextPage(ctx, page.NextPageToken))
	}),
}, {
	name: "read_artifact", title: "Read an artifact", toolset: "artifacts", permission: skerryv1.PermissionFiles, effect: readOnly,
	description: "Read up to 2000 lines or 40 KiB of a text artifact, or of a directory's list of files. The first text block has the next offset; the second is the content. " +
		"For a binary artifact, returns only the media type, size and SHA-256; use copy_artifact to work with it.",
	handler: typed(func(ctx context.Context, c Clients, a struct {
		versionArgs
		lineArgs
		encodingArgs
	}) (*result, error) {
		sel, err := a.selector()
		if err != nil {
			return nil, err
		}
		r, err := invoke(ctx, c.Artifacts.ReadArtifact, &skerryv1.ReadArtifactRequest{Artifact: sel, Offset: a.Offset, Limit: a.Limit, Encoding: a.Encoding})
		if err != nil {
			return nil, err
		}
		v := r.GetVersion()
		file := &skerryv1.FileInfo{Path: fmt.Sprintf("%s, version %d", r.GetArtifact().GetName(), v.GetNumber()), Size: v.GetSize(), Digest: v.GetDigest()}
		page := &skerryv1.ReadFileResponse{File: file, Binary: r.Binary, MediaType: v.GetMediaType(), Offset: r.Offset, Lines: r.Lines, NextOffset: r.NextOffset, OmittedBytes: r.OmittedBytes,
			Encoding: r.Encoding, EncodingGuessed: r.EncodingGuessed, LineEnding: r.LineEnding}
		return asPage(message(r, withContent(readText(ctx, page), r.Text)...))
	}),
}, {
	name: "copy_artifact", title: "Copy an artifact into the workspace", toolset: "artifacts", permission: skerryv1.PermissionFiles, effect: idempotent,
	description: "Copy an artifact from anywhere in the project into your workspace and commit it.",
	handler: typed(func(ctx context.Context, c Clients, a struct {
		versionArgs
		Path     string `json:"path" jsonschema:"Destination file or directory, relative to the workspace."`
		IfExists string `json:"if_exists,omitempty" enum:"error,overwrite" jsonschema:"What to do if a different file exists at path. Default: error."`
		concurrentArgs
	}) (*result, error) {
		sel, err := a.selector()
		if err != nil {
			return nil, err
		}
		return forward(ctx, c.Artifacts.CopyArtifact, &skerryv1.CopyArtifactRequest{Artifact: sel, Path: a.Path, IfExists: a.IfExists, Concurrent: a.Concurrent}, func(r *skerryv1.CopyArtifactResponse) string {
			return fmt.Sprintf("copied %s, version %d, to %s: %d bytes, %s; snapshot %s", pathText(r.Artifact.GetName()), r.Artifact.GetVersion(), pathText(r.Path), r.Size, r.Digest, r.Snapshot)
		})
	}),
}}

// undeclared is the failure of the one file that was declared.
func undeclared(d *skerryv1.DeclaredArtifact) error {
	p := d.GetProblem()
	return &problem.Error{Code: connect.CodeFailedPrecondition, Reason: p.GetReason(), Field: snake(p.GetField()), Message: inToolTerms(d.GetMessage()),
		Remedy: toolRemedy(p), Limit: p.GetLimit(), Retryable: p.GetRetryable()}
}

func declaredResult(ctx context.Context, m *skerryv1.DeclareArtifactsResponse) (*result, error) {
	var out strings.Builder
	if running := m.GetRunningExecutions(); len(running) > 0 {
		out.WriteString(explain(ctx, "committed files only; declare them again after the end of running executions, which may have rewritten them: "+firstOf(running, len(running))) + "\n")
	}
	for _, d := range m.GetResults() {
		d.Path = clipText(d.GetPath(), shownPath)
		if d.GetProblem() != nil {
			why := strings.TrimSuffix(d.GetMessage()+"; "+toolWording.Remedy(d.GetProblem()), "; ")
			fmt.Fprintf(&out, "%s failed: %s: %s\n", pathText(d.GetPath()), d.GetProblem().GetReason(), inToolTerms(why))
			continue
		}
		clipArtifact(d.GetArtifact())
		made := "is"
		if d.GetUnchanged() {
			made = "is unchanged from"
		}
		fmt.Fprintf(&out, "%s %s %s", pathText(d.GetPath()), made, artifactText(d.GetArtifact()))
		if status := d.GetArtifact().GetLatest().GetRecipe(); status != nil {
			status.Reason = toolWording.Reword(status.GetReason(), action.ReleaseRecipe)
			fmt.Fprintf(&out, "  recipe: %s\n", pathText(outcome.Recipe(status)))
		}
		if len(d.LeftOut) > 0 {
			fmt.Fprintf(&out, "  without its sensitive paths, such as %s\n", pathText(d.LeftOut[0]))
			d.LeftOut = d.LeftOut[:1]
		}
		out.WriteString(authorText(ctx, d, len(m.GetResults())))
	}
	return message(m, out.String())
}

// authorText shows a declared file's command or candidates. It cuts them to the file's share of a result.
func authorText(ctx context.Context, d *skerryv1.DeclaredArtifact, files int) string {
	declared, room := d.GetArtifact().GetLatest().GetOrigin().GetPath(), shownAuthors/files
	line := func(a *skerryv1.ResultAuthor, room int) string {
		a.Command, a.Path = clipText(a.Command, max(room, shortAuthor)), clipText(a.Path, shownPath)
		return pathText(outcome.Author(a, declared)) + "\n"
	}
	if d.Author != nil && d.RewrittenBy != nil {
		advice := explain(ctx, "a later command wrote the same bytes; to record it, release the recipe and declare with its execution_id:")
		return "  made by " + line(d.Author, room/2) + "  " + advice + " " + line(d.RewrittenBy, room/2)
	}
	if d.Author != nil {
		return "  made by " + line(d.Author, room)
	}
	if len(d.Candidates) == 0 {
		return ""
	}
	if files > 1 && len(d.Candidates)*2*shortAuthor > room {
		d.Candidates = nil
		return "  " + explain(ctx, "declare this file alone to list the candidates") + "\n"
	}
	return "  " + explain(ctx, "to choose, call declare_artifact for this file with one of these as execution_id:") + "\n" +
		rows(d.Candidates, func(a *skerryv1.ResultAuthor) string { return "    " + line(a, room/len(d.Candidates)) })
}

func clipArtifact(a *skerryv1.Artifact) {
	a.Description = clipText(a.GetDescription(), shownDescription)
	if o := a.GetLatest().GetOrigin(); o != nil {
		o.Path = clipText(o.GetPath(), shownPath)
	}
}

func artifactText(a *skerryv1.Artifact) string {
	v := a.GetLatest()
	out := fmt.Sprintf("%s (%s), version %d (%s), %d bytes, %s, created %s", pathText(a.GetName()), a.GetId(), v.GetNumber(), v.GetId(), v.GetSize(), v.GetMediaType(), stamp(v.GetCreated()))
	if o := v.GetOrigin(); o != nil {
		out += fmt.Sprintf(", by %s from %s in workspace %s on %s", o.GetAgent(), pathText(o.GetPath()), o.GetWorkspace(), o.GetRunner())
	}
	if v.GetState() != skerryv1.ArtifactAvailable {
		out += ", " + v.GetState()
	}
	if a.GetDescription() != "" {
		out += ": " + pathText(a.GetDescription())
	}
	return out + "\n"
}
