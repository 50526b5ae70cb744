package rpc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/action"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/workspace"
)

// job finds the agent's own, waiting up to d for its end.
func (s npuCalls) job(ctx context.Context, h http.Header, job string, d time.Duration) (agent string, e *skerryv1.Execution, err error) {
	agent = h.Get(skerryv1.HeaderAgent)
	missing := problem.Missing("jobId", "no job %.40s", job)
	id, err := ids.Parse(ids.Job, job)
	if err != nil {
		return "", nil, missing
	}
	e, err = s.engine.Await(ctx, agent, id.As(ids.Execution).String(), d)
	if problem.Of(err).GetReason() == problem.NotFound || err == nil && e.Workload == nil {
		return "", nil, missing
	}
	return agent, e, err
}

// GetJob implements NPUService.
func (s npuCalls) GetJob(ctx context.Context, req *connect.Request[skerryv1.GetJobRequest]) (*connect.Response[skerryv1.GetJobResponse], error) {
	d, err := wait("waitMs", req.Msg.WaitMs, 0)
	if err != nil {
		return nil, err
	}
	_, e, err := s.job(ctx, req.Header(), req.Msg.JobId, d)
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(&skerryv1.GetJobResponse{Job: skerryv1.JobOf(e)}), nil
}

// ListJobs implements NPUService.
func (s npuCalls) ListJobs(ctx context.Context, req *connect.Request[skerryv1.ListJobsRequest]) (*connect.Response[skerryv1.ListJobsResponse], error) {
	agent := req.Header().Get(skerryv1.HeaderAgent)
	limit, err := limited("limit", req.Msg.Limit, 50, 200)
	if err != nil {
		return nil, err
	}
	before := ""
	if req.Msg.PageToken != "" {
		id, err := ids.Parse(ids.Job, req.Msg.PageToken)
		if err != nil {
			return nil, problem.Invalid("pageToken", "pass nextPageToken unchanged", "is not valid")
		}
		before = id.As(ids.Execution).String()
	}
	all, err := s.engine.Jobs(ctx, agent, before, limit+1)
	if err != nil {
		return nil, err
	}
	out := &skerryv1.ListJobsResponse{}
	for _, e := range all[:min(len(all), limit)] {
		out.Jobs = append(out.Jobs, skerryv1.JobOf(e))
	}
	if len(all) > limit {
		out.NextPageToken = out.Jobs[limit-1].Id
	}
	return connect.NewResponse(out), nil
}

// CancelJob implements NPUService.
func (s npuCalls) CancelJob(ctx context.Context, req *connect.Request[skerryv1.CancelJobRequest]) (*connect.Response[skerryv1.CancelJobResponse], error) {
	agent, e, err := s.job(ctx, req.Header(), req.Msg.JobId, 0)
	if err != nil {
		return nil, err
	}
	if e, err = cancelExecution(ctx, s.engine, agent, e.Id, req.Msg.Reason, req.Msg.WaitMs); err != nil {
		return nil, err
	}
	return connect.NewResponse(&skerryv1.CancelJobResponse{Job: skerryv1.JobOf(e)}), nil
}

// Bounds of a job's result.
const (
	maxJobFiles   = 1000
	maxMissing    = 100
	maxOutputList = 1 << 20 // bytes of a job's own list, and
	maxDeclared   = 10_000  // its lines that are looked at
)

// GetJobResult implements NPUService.
func (s npuCalls) GetJobResult(ctx context.Context, req *connect.Request[skerryv1.GetJobResultRequest]) (*connect.Response[skerryv1.GetJobResultResponse], error) {
	_, e, err := s.job(ctx, req.Header(), req.Msg.JobId, 0)
	if err != nil {
		return nil, err
	}
	if !skerryv1.Terminal(e.State) {
		return nil, problem.New(connect.CodeFailedPrecondition, problem.NotEnded, "", "the job is %s", e.State).Suggest("wait for its end with %s, or read its log", action.GetJob).Retry()
	}
	out := &skerryv1.GetJobResultResponse{Job: skerryv1.JobOf(e)}
	v, err := viewOf(ctx, s.workspaces, req.Header(), e.GetSnapshot().GetDigest())
	if workspace.IsExpired(err) {
		expired := workspace.Expired("jobId", "the snapshot with the job's result")
		expired.Remedy = "files that no later command changed are still in the workspace; declare results as artifacts to keep them"
		return nil, expired
	}
	if err != nil {
		return nil, err
	}
	r := jobResult{view: v, out: out, seen: map[string]bool{}}
	if err := r.declared(ctx, e.Workload.OutputList); err != nil {
		return nil, err
	}
	for _, pattern := range e.Workload.Outputs {
		if err := r.matching(ctx, pattern); err != nil {
			return nil, err
		}
	}
	return connect.NewResponse(out), nil
}

// jobResult collects files of the snapshot that a job left.
type jobResult struct {
	view *workspace.View
	out  *skerryv1.GetJobResultResponse
	seen map[string]bool
}

func (r *jobResult) add(f *skerryv1.FileInfo, declared bool) {
	switch {
	case r.seen[f.Path] || f.Type != "file":
	case len(r.out.Files) == maxJobFiles:
		r.out.Truncated = true
	default:
		r.seen[f.Path] = true
		r.out.Files = append(r.out.Files, &skerryv1.JobFile{Path: f.Path, Size: f.Size, Declared: declared})
	}
}

// declared reads the job's own list: one workspace-relative path a line.
func (r *jobResult) declared(ctx context.Context, list string) error {
	if list == "" {
		return nil
	}
	file, _, err := r.view.Open(ctx, list)
	var p *problem.Error
	if errors.As(err, &p) {
		r.missing(list)
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }()
	text, err := io.ReadAll(io.LimitReader(file, maxOutputList+1))
	if err != nil {
		return err
	}
	if len(text) > maxOutputList { // its last line may be a part of one
		r.out.Truncated = true
		text = text[:bytes.LastIndexByte(text, '\n')+1]
	}
	looked := map[string]bool{}
	for line := range strings.Lines(string(text)) {
		name := strings.TrimSpace(line)
		if name == "" || looked[name] {
			continue
		}
		if len(looked) == maxDeclared || len(r.out.Files) == maxJobFiles {
			r.out.Truncated = true
			break
		}
		looked[name] = true
		if err := r.named(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

// named adds what a line of the job's list names.
func (r *jobResult) named(ctx context.Context, name string) error {
	entry, at, err := r.view.Lookup(ctx, name, true)
	var p *problem.Error
	if errors.As(err, &p) {
		r.missing(name)
		return nil
	}
	if err != nil {
		return err
	}
	r.add(workspace.FileInfo(at, entry), true)
	return nil
}

func (r *jobResult) missing(name string) {
	if len(r.out.Missing) < maxMissing {
		r.out.Missing = append(r.out.Missing, fmt.Sprintf("%.200s", workspace.Display(name)))
	}
}

func (r *jobResult) matching(ctx context.Context, pattern string) error {
	glob, err := workspace.ParseGlob("outputs", pattern)
	if err != nil {
		return err
	}
	found, more, err := r.view.List(ctx, workspace.List{Glob: glob, Recursive: true, Limit: maxJobFiles})
	for _, f := range found {
		r.add(f, false)
	}
	r.out.Truncated = r.out.Truncated || more
	return err
}
