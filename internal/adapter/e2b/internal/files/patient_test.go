package files

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/internal/adapter/e2b/internal/protocol"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// reconnecting is a coordinator whose first call fails, as it does when the runner's link breaks.
type reconnecting struct {
	failure *problem.Error
	calls   atomic.Int32
}

func (c *reconnecting) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var err error
	if c.calls.Add(1) == 1 {
		err = problem.Connect(c.failure)
	}
	type empty = skerryv1.WriteInstanceFileResponse // is encoded like any other empty message
	var handler http.Handler
	switch r.URL.Path {
	case skerryv1connect.InstanceFileServiceDownloadInstanceFileProcedure:
		handler = connect.NewServerStreamHandler(r.URL.Path, func(context.Context, *connect.Request[skerryv1.DownloadInstanceFileRequest], *connect.ServerStream[empty]) error {
			return err
		})
	case skerryv1connect.InstanceFileServiceUploadInstanceFileProcedure:
		handler = connect.NewClientStreamHandler(r.URL.Path, func(_ context.Context, in *connect.ClientStream[skerryv1.UploadInstanceFileRequest]) (*connect.Response[empty], error) {
			for in.Receive() {
				continue
			}
			return connect.NewResponse(&empty{}), err
		})
	default:
		handler = connect.NewUnaryHandler(r.URL.Path, func(context.Context, *connect.Request[skerryv1.GetInstanceRequest]) (*connect.Response[empty], error) {
			return connect.NewResponse(&empty{}), err
		})
	}
	handler.ServeHTTP(w, r)
}

func TestFileCallsWaitForTheRunner(t *testing.T) {
	t.Parallel()
	unreachable := problem.New(connect.CodeUnavailable, problem.RunnerUnreachable, "repeat the call", "the runner is not connected").Retry()
	broke := problem.New(connect.CodeUnknown, problem.OutcomeUnknown, "check", "the link broke during the call")
	for name, c := range map[string]struct {
		failure            *problem.Error
		method, path, body string
	}{
		"write":        {unreachable, "POST", "/files?path=a", "text"},
		"broken write": {broke, "POST", "/files?path=a", "text"},
		"large write":  {unreachable, "POST", "/files?path=a", strings.Repeat("x", 1<<20)},
		"read":         {unreachable, "GET", "/files?path=a", ""},
		"stat":         {unreachable, "POST", serviceName + "Stat", "{}"},
		"move":         {unreachable, "POST", serviceName + "Move", "{}"},
		"watch":        {unreachable, "POST", serviceName + "GetWatcherEvents", "{}"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			coordinator := httptest.NewServer(&reconnecting{failure: c.failure})
			defer coordinator.Close()
			api, err := client.New(client.Config{Endpoint: coordinator.URL, Token: "token"})
			if err != nil {
				t.Fatal(err)
			}
			defer api.Close()
			mux := http.NewServeMux()
			Mount(mux, api)
			req := httptest.NewRequestWithContext(protocol.WithSandbox(t.Context(), protocol.Sandbox{Instance: "in_a"}), c.method, c.path, strings.NewReader(c.body))
			req.Header.Set("Content-Type", octetStream)
			if strings.HasPrefix(c.path, serviceName) {
				req.Header.Set("Content-Type", "application/json")
			}
			res := httptest.NewRecorder()
			mux.ServeHTTP(res, req)
			if res.Code != http.StatusOK {
				t.Errorf("%d %s", res.Code, res.Body)
			}
		})
	}
}
