package cli

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// partial is a coordinator with a runner that is away: it answers what the test
// is about, and "not built" to all else.
type partial struct {
	rpc.UnimplementedRunnerServiceHandler
	rpc.UnimplementedExecutionServiceHandler
	rpc.UnimplementedTransferServiceHandler
	rpc.UnimplementedWorkspaceServiceHandler
}

func (partial) ListRunners(context.Context, *connect.Request[skerryv1.ListRunnersRequest]) (*connect.Response[skerryv1.ListRunnersResponse], error) {
	return connect.NewResponse(&skerryv1.ListRunnersResponse{Runners: []*skerryv1.Runner{{Name: "away", State: "down"}, {Name: "here", State: "up"}}}), nil
}

func (partial) ListExecutions(_ context.Context, req *connect.Request[skerryv1.ListExecutionsRequest]) (*connect.Response[skerryv1.ListExecutionsResponse], error) {
	switch {
	case !req.Msg.AllowPartial:
		return nil, problem.Connect(problem.New(connect.CodeUnavailable, problem.RunnerUnreachable, "wait", "runner away cannot be reached"))
	case req.Msg.State != skerryv1.StateRunning:
		return connect.NewResponse(&skerryv1.ListExecutionsResponse{}), nil
	}
	return connect.NewResponse(&skerryv1.ListExecutionsResponse{Executions: []*skerryv1.Execution{{Id: "ex_1", State: "running"}}, UnreachableRunners: []string{"away"}}), nil
}

func (partial) GetTransfer(context.Context, *connect.Request[skerryv1.GetTransferRequest]) (*connect.Response[skerryv1.GetTransferResponse], error) {
	return connect.NewResponse(&skerryv1.GetTransferResponse{Transfer: &skerryv1.Transfer{Id: "tr_1", State: "failed", Problem: &skerryv1.TransferProblem{Message: "a\x1b]0;owned\x07"}},
		FilesUnavailable: "b\x1b[2J"}), nil
}

// command runs the program against a partial coordinator.
func command(t *testing.T, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	mux := http.NewServeMux()
	mux.Handle(rpc.NewRunnerServiceHandler(partial{}))
	mux.Handle(rpc.NewExecutionServiceHandler(partial{}))
	mux.Handle(rpc.NewTransferServiceHandler(partial{}))
	mux.Handle(rpc.NewWorkspaceServiceHandler(partial{}))
	server := httptest.NewServer(mux)
	defer server.Close()
	return commandAt(t, server.URL, args...)
}

func commandAt(t *testing.T, endpoint string, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	return commandIn(t.Context(), t, endpoint, args...)
}

func commandIn(ctx context.Context, t *testing.T, endpoint string, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	var files [3]*os.File
	for i := range files {
		f, err := os.Create(filepath.Join(t.TempDir(), "stream"))
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		files[i] = f
	}
	code = Program{}.Run(ctx, append([]string{"--endpoint", endpoint, "--token", "x"}, args...), files[0], files[1], files[2])
	var texts [2]string
	for i, f := range files[1:] {
		b, err := os.ReadFile(f.Name())
		if err != nil {
			t.Fatal(err)
		}
		texts[i] = string(b)
	}
	return code, texts[0], texts[1]
}

// A runner that is away is when people look: it hides its own executions alone.
func TestTopShowsTheRestWhenARunnerIsAway(t *testing.T) {
	code, out, _ := command(t, "top", "--json")
	var got struct {
		Runners, Executions []struct{ Name, ID string }
		Missing             map[string]string
	}
	if err := json.Unmarshal([]byte(out), &got); err != nil || code != 0 {
		t.Fatalf("exit code %d, %v: %s", code, err, out)
	}
	if len(got.Runners) != 2 || len(got.Executions) != 1 || got.Executions[0].ID != "ex_1" || !strings.Contains(got.Missing["executions"], "away") || got.Missing["transfers"] == "" {
		t.Errorf("%s", out)
	}
}

func TestTransferProblemsAreHarmlessOnATerminal(t *testing.T) {
	_, out, errs := command(t, "transfer", "status", "tr_1")
	if text := out + errs; strings.ContainsAny(text, "\x1b\x07") || !strings.Contains(text, "owned") || !strings.Contains(text, "2J") {
		t.Errorf("%q", text)
	}
}

func TestExecListNamesUnreachableRunners(t *testing.T) {
	code, out, errs := command(t, "exec", "list", "--everybody", "--state", "running")
	if code != 0 || !strings.Contains(out, "ex_1") || !strings.Contains(errs, "unreachable runners: away") {
		t.Errorf("exit code %d: %q, %q", code, out, errs)
	}
}

func TestCommandsPassOverAHungEndpoint(t *testing.T) {
	hung, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer hung.Close()
	_, handler := rpc.NewRunnerServiceHandler(partial{})
	good := httptest.NewServer(handler)
	defer good.Close()
	list := "http://" + hung.Addr().String() + ",https://" + hung.Addr().String() + "," + good.URL
	if code, out, errs := commandAt(t, list, "runner", "list"); code != 0 || !strings.Contains(out, "here") {
		t.Errorf("exit code %d: %q, %q", code, out, errs)
	}
}

func TestHostCommandsSayThatTheyNeedLinux(t *testing.T) {
	for _, name := range []string{"dev", "doctor"} {
		if code, _, errs := command(t, name); code != exitOwnError || !strings.Contains(errs, "skerry "+name+" needs Linux") {
			t.Errorf("exit code %d: %q", code, errs)
		}
	}
}

func (partial) SetReplication(context.Context, *connect.Request[skerryv1.SetReplicationRequest]) (*connect.Response[skerryv1.SetReplicationResponse], error) {
	return connect.NewResponse(&skerryv1.SetReplicationResponse{}), nil
}

func TestReplicateWithoutAReplica(t *testing.T) {
	if _, out, errs := command(t, "workspace", "replicate", "ws_1"); !strings.HasSuffix(out, ", no replica\n") {
		t.Errorf("%q, %q", out, errs)
	}
}

func TestSeveralTransferSourcesGoIntoTheTargetDirectory(t *testing.T) {
	for target, want := range map[string]string{"t:in": "in/a.csv in/b", "t:in/": "in/a.csv in/b", "t:": "a.csv b", "t": "a.csv dir/b/"} {
		req := &skerryv1.StartTransferRequest{}
		if err := mapPaths(req, []string{"s:a.csv", "s:dir/b/", target}); err != nil || req.Mappings[0].Target+" "+req.Mappings[1].Target != want {
			t.Errorf("%s: %v, %v; want %s", target, req.Mappings, err, want)
		}
	}
}
