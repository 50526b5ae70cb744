package cli

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// slowPool has a pilot from the third call on.
type slowPool struct {
	rpc.UnimplementedEnvironmentServiceHandler
	calls atomic.Int32
}

func (p *slowPool) InstallPackages(context.Context, *connect.Request[skerryv1.InstallPackagesRequest]) (*connect.Response[skerryv1.InstallPackagesResponse], error) {
	if p.calls.Add(1) < 3 {
		return nil, problem.Connect(problem.New(connect.CodeUnavailable, problem.WaitingForPilot, "repeat the call later", "job 7 is PENDING").Retry())
	}
	return connect.NewResponse(&skerryv1.InstallPackagesResponse{Revision: &skerryv1.EnvironmentRevision{Id: "rev_1", State: "ready"}}), nil
}

func TestChangeWaitsForAPilot(t *testing.T) {
	install := func(flags ...string) (code int, stdout, stderr string) {
		mux := http.NewServeMux()
		mux.Handle(rpc.NewEnvironmentServiceHandler(&slowPool{}))
		server := httptest.NewServer(mux)
		defer server.Close()
		return commandAt(t, server.URL, append([]string{"env", "install", "science", "numpy"}, flags...)...)
	}
	if code, out, notes := install(); code != 0 || !strings.Contains(out, "rev_1") || notes != "skerry: job 7 is PENDING\n" {
		t.Errorf("exit %d with %q and %q", code, out, notes)
	}
	if code, _, notes := install("--background"); code == 0 || !strings.Contains(notes, problem.WaitingForPilot) {
		t.Errorf("in the background: exit %d with %q", code, notes)
	}
}

// failedLab has the environment lab, whose only revision failed, and science, whose head is not its newest.
type failedLab struct {
	rpc.UnimplementedEnvironmentServiceHandler
}

func (failedLab) ListRevisions(_ context.Context, req *connect.Request[skerryv1.ListRevisionsRequest]) (*connect.Response[skerryv1.ListRevisionsResponse], error) {
	env := &skerryv1.Environment{Head: map[string]string{"science": "rev_head"}[req.Msg.EnvironmentId]}
	return connect.NewResponse(&skerryv1.ListRevisionsResponse{Environment: env, Revisions: []*skerryv1.EnvironmentRevision{{Id: "rev_new"}}}), nil
}

func (failedLab) GetRevision(_ context.Context, req *connect.Request[skerryv1.GetRevisionRequest]) (*connect.Response[skerryv1.GetRevisionResponse], error) {
	failure := &skerryv1.RevisionFailure{Detail: "no solution\n  needs\x1b x", Remedy: "repeat with skip_import"}
	return connect.NewResponse(&skerryv1.GetRevisionResponse{Revision: &skerryv1.EnvironmentRevision{Id: req.Msg.RevisionId, Failure: failure}}), nil
}

func TestEnvShow(t *testing.T) {
	mux := http.NewServeMux()
	mux.Handle(rpc.NewEnvironmentServiceHandler(failedLab{}))
	server := httptest.NewServer(mux)
	defer server.Close()
	for arg, id := range map[string]string{"science": "rev_head", "lab": "rev_new", "rev_old": "rev_old"} {
		code, out, notes := commandAt(t, server.URL, "env", "show", arg)
		for _, want := range []string{id, "no solution\n ", "  needs\u00b7 x\n", "repeat with --skip-import"} {
			if code != 0 || !strings.Contains(out, want) {
				t.Errorf("%s: exit %d with %q and %q, want %q", arg, code, out, notes, want)
			}
		}
	}
}
