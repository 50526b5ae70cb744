package main

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net/http"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/options"
	"skerry.internal/proto/link"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// fleet is all simulated runners: each has a real link and answers what the
// coordinator asks of a runner that has nothing to do.
type fleet []*runner

// runner is one simulated runner.
type runner struct {
	number     int
	workspaces []string
	// Told of each further number of commits that its workspaces have.
	seq  atomic.Uint64
	more chan []*skerryv1.Workspace
	// host and ends are nil in a simulation without instances.
	host *instanceHost
	ends chan *skerryv1.ExecutionEnd
}

// reportEvery is how often a real runner reports a changed count of instances.
const reportEvery = time.Second

func newFleet(w *world) (f fleet) {
	for n, workspaces := range w.workspaces {
		f = append(f, &runner{number: n, workspaces: workspaces, more: make(chan []*skerryv1.Workspace, 16)})
	}
	return f
}

type runnerKey struct{}

// run keeps every runner's link until ctx ends.
func (f fleet) run(ctx context.Context, tokens map[string]string, trust *tls.Config, endpoints []string) {
	mux := http.NewServeMux()
	mux.Handle(rpc.NewRunnerControlServiceHandler(control{}))
	mux.Handle(rpc.NewFileServiceHandler(files{}))
	mux.Handle(rpc.NewInstanceServiceHandler(instanceCalls{}))
	mux.Handle(rpc.NewExecutionServiceHandler(instanceCalls{}))
	for _, r := range f {
		name := runnerName(r.number)
		cfg := link.RunConfig{Endpoints: endpoints, Token: func() (string, error) { return tokens[name], nil }, TLS: trust, Name: name}
		var handler http.Handler = mux
		if r.host != nil {
			handler = r.host.images.Handler(mux)
		}
		go func() {
			_ = link.Run(context.WithValue(ctx, runnerKey{}, r), cfg, handler, slog.New(slog.DiscardHandler))
		}()
	}
}

// heads are the runner's workspaces from one on, at most n, as they stand.
func (r *runner) heads(from, n int) []*skerryv1.Workspace {
	out := make([]*skerryv1.Workspace, 0, n)
	seq := r.seq.Load() + 1
	for i := range min(n, len(r.workspaces)) {
		id := r.workspaces[(from+i)%len(r.workspaces)]
		out = append(out, &skerryv1.Workspace{Id: id, Epoch: 1, State: skerryv1.WorkspaceReady, Head: &skerryv1.Snapshot{
			Seq: seq, Digest: digestOf(id, i, seq), Commit: digestOf(id, -i, seq)}})
	}
	return out
}

// report tells of n new heads.
func (r *runner) report(round, n int) bool {
	r.seq.Add(1)
	select {
	case r.more <- r.heads(round*n, n):
		return true
	default:
		return false
	}
}

// control is RunnerControlService of all runners; the link's context says which.
type control struct {
	rpc.UnimplementedRunnerControlServiceHandler
}

func runnerOf(ctx context.Context) *runner {
	r, _ := ctx.Value(runnerKey{}).(*runner)
	return r
}

// Attach implements RunnerControlServiceHandler.
func (control) Attach(ctx context.Context, _ *connect.Request[skerryv1.AttachRequest]) (*connect.Response[skerryv1.AttachResponse], error) {
	r := runnerOf(ctx)
	res := &skerryv1.AttachResponse{Runner: &skerryv1.Runner{Name: runnerName(r.number), Version: "sim", Tier: "bubblewrap",
		Slots: 8, Labels: labels(r.number)}}
	if r.host != nil {
		res.ApiLevel, res.Instances = options.Level(), r.host.report()
	}
	return connect.NewResponse(res), nil
}

// WatchWorkspaces implements RunnerControlServiceHandler. As a real runner does
// it tells of every workspace first; here they have no news.
func (control) WatchWorkspaces(ctx context.Context, _ *connect.Request[skerryv1.WatchWorkspacesRequest], out *connect.ServerStream[skerryv1.WatchWorkspacesResponse]) error {
	r := runnerOf(ctx)
	first := r.heads(0, len(r.workspaces))
	for _, ws := range first {
		ws.Head.Seq = min(ws.Head.Seq, 1)
	}
	if err := out.Send(&skerryv1.WatchWorkspacesResponse{Workspaces: first}); err != nil {
		return err
	}
	var due <-chan time.Time
	if r.host != nil {
		due = time.Tick(reportEvery)
	}
	for {
		select {
		case <-due:
			if !r.host.changed.Swap(false) {
				continue
			}
			if err := out.Send(&skerryv1.WatchWorkspacesResponse{Inventory: true, Instances: r.host.report()}); err != nil {
				return err
			}
		case list := <-r.more:
			if err := out.Send(&skerryv1.WatchWorkspacesResponse{Workspaces: list, Running: 1}); err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// WatchEnds implements RunnerControlServiceHandler.
func (control) WatchEnds(ctx context.Context, _ *connect.Request[skerryv1.WatchEndsRequest], out *connect.ServerStream[skerryv1.WatchEndsResponse]) error {
	if err := out.Send(&skerryv1.WatchEndsResponse{Log: "sim"}); err != nil {
		return err
	}
	for seq := uint64(1); ; seq++ {
		select {
		case end := <-runnerOf(ctx).ends:
			end.Seq = seq
			if err := out.Send(&skerryv1.WatchEndsResponse{Log: "sim", Ends: []*skerryv1.ExecutionEnd{end}}); err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// files is FileService: every workspace is empty.
type files struct {
	rpc.UnimplementedFileServiceHandler
}

// ListFiles implements FileServiceHandler.
func (files) ListFiles(context.Context, *connect.Request[skerryv1.ListFilesRequest]) (*connect.Response[skerryv1.ListFilesResponse], error) {
	return connect.NewResponse(&skerryv1.ListFilesResponse{}), nil
}
