package mcp

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"skerry.internal/internal/api/toolspec"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

var memoryWorker = worker{name: "memory", api: true}

var memoryTools = []tool{{
	name: "memory_search", title: "Search saved notes", toolset: "memory", permission: skerryv1.PermissionFiles, effect: readOnly, needs: "program",
	description: "Search MEMORY.md and memory/**/*.md for lines with all words of the query, or else with any. Returns up to 30, best first. Write memory with write_file.",
	handler:     onWorker[toolspec.Query](memoryWorker),
}, {
	name: "memory_get", title: "Read memory", toolset: "memory", permission: skerryv1.PermissionFiles, effect: readOnly, like: "read_file",
	description: "Read numbered lines of a memory file.",
	handler: typed(func(ctx context.Context, c Clients, a struct {
		Path  string `json:"path" jsonschema:"File path, relative to the workspace."`
		Start uint64 `json:"startLine" min:"1" jsonschema:"First line, counted from 1."`
		End   uint64 `json:"endLine" min:"1" jsonschema:"Last line, inclusive."`
	}) (*result, error) {
		if a.End < a.Start {
			return nil, problem.Invalid("endLine", "use at least startLine", "is before startLine")
		}
		page, err := invoke(ctx, c.Files.ReadFile, &skerryv1.ReadFileRequest{Path: a.Path, Offset: a.Start, Limit: uint32(min(a.End-a.Start+1, 2000))})
		if err != nil {
			return nil, err
		} else if page.Lines == 0 && !page.Binary {
			return nil, problem.Invalid("startLine", "use an earlier line", "is past the end of the file")
		}
		number := a.Start - 1
		numbered := rows(slices.Collect(strings.Lines(page.Text)), func(line string) string { number++; return fmt.Sprintf("%d|%s", number, line) })
		return asPage(message(page, withContent(readText(ctx, page), numbered)...))
	}),
}, {
	name: "session_search", title: "Search past sessions", toolset: "memory", permission: skerryv1.PermissionFiles, effect: readOnly, needs: "program",
	description: "Find text in the transcripts in agents/*/sessions. Returns the first matches, with 200 characters each.",
	handler:     onWorker[toolspec.SessionSearch](memoryWorker),
}, {
	name: "session_list", title: "List past sessions", toolset: "memory", permission: skerryv1.PermissionFiles, effect: readOnly, needs: "program",
	description: "List the newest 200 sessions of an agent in this workspace, with their summaries.",
	handler:     onWorker[toolspec.SessionList](memoryWorker),
}, {
	name: "session_history", title: "Read a past session", toolset: "memory", permission: skerryv1.PermissionFiles, effect: readOnly, needs: "program",
	description: "Return the last messages of a session, with 500 characters each.",
	handler:     onWorker[toolspec.SessionHistory](memoryWorker),
}, {
	name: "update_plan", title: "Update the plan", toolset: "memory", permission: skerryv1.PermissionFiles, effect: idempotent,
	description: "Replace your plan and return it. Agents of your project can find it with query_graph.",
	handler:     typed(updatePlan),
}, {
	name: "query_graph", title: "Search the project's work", toolset: "memory", permission: skerryv1.PermissionFiles, effect: readOnly, needs: "program",
	description: "Find an exact phrase in the project's plans, papers, evolve runs and artifacts, and in your own commands. Hits include their provenance.",
	handler:     onWorker[toolspec.Query](memoryWorker),
}}

func updatePlan(ctx context.Context, c Clients, plan toolspec.Plan) (*result, error) {
	for i, s := range plan.Steps {
		if strings.TrimSpace(s.Step) == "" {
			return nil, problem.Invalid(fmt.Sprintf("plan[%d].step", i), "describe the step", "is empty")
		}
	}
	own, err := invoke(ctx, skerryv1connect.NewTokenServiceClient(c.API.Connection()).GetOwnToken, &skerryv1.GetOwnTokenRequest{})
	if err != nil {
		return nil, err
	}
	r, _ := plain(plan) // it has only strings
	req := &skerryv1.PutRecordRequest{Kind: "plan", Name: own.Token.Subject, Project: true}
	if ctx.Value(keyPrefixKey{}) != nil {
		req.Name += toolspec.SubagentPlan
	}
	if len(plan.Steps) > 0 {
		req.Value = r.structured
	}
	_, err = invoke(ctx, c.toolService().PutRecord, req)
	return r, err
}
