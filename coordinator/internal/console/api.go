package console

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"sync"

	"skerry.internal/internal/origin"
	"skerry.internal/internal/panics"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// api has the clients that pages use.
type api struct {
	approvals    rpc.ApprovalServiceClient
	artifacts    rpc.ArtifactServiceClient
	audit        rpc.AuditServiceClient
	cluster      rpc.ClusterServiceClient
	environments rpc.EnvironmentServiceClient
	executions   rpc.ExecutionServiceClient
	files        rpc.FileServiceClient
	npu          rpc.NPUServiceClient
	pools        rpc.PoolServiceClient
	progress     rpc.ProgressServiceClient
	runners      rpc.RunnerServiceClient
	tokens       rpc.TokenServiceClient
	transfers    rpc.TransferServiceClient
	usage        rpc.UsageServiceClient
	workspaces   rpc.WorkspaceServiceClient
}

func newAPI(calls http.Handler) *api {
	const base = "http://coordinator" // never resolved
	h := inProcess{calls}
	return &api{
		approvals:    rpc.NewApprovalServiceClient(h, base),
		artifacts:    rpc.NewArtifactServiceClient(h, base),
		audit:        rpc.NewAuditServiceClient(h, base),
		cluster:      rpc.NewClusterServiceClient(h, base),
		environments: rpc.NewEnvironmentServiceClient(h, base),
		executions:   rpc.NewExecutionServiceClient(h, base),
		files:        rpc.NewFileServiceClient(h, base),
		npu:          rpc.NewNPUServiceClient(h, base),
		pools:        rpc.NewPoolServiceClient(h, base),
		progress:     rpc.NewProgressServiceClient(h, base),
		runners:      rpc.NewRunnerServiceClient(h, base),
		tokens:       rpc.NewTokenServiceClient(h, base),
		transfers:    rpc.NewTransferServiceClient(h, base),
		usage:        rpc.NewUsageServiceClient(h, base),
		workspaces:   rpc.NewWorkspaceServiceClient(h, base),
	}
}

type callerKey struct{}

// caller is whom an API call is made for.
type caller struct{ secret, address string }

func withCaller(r *http.Request, secret string) context.Context {
	return context.WithValue(r.Context(), callerKey{}, caller{secret, r.RemoteAddr})
}

// inProcess sends calls to a handler without a connection, and streams the responses.
type inProcess struct{ handler http.Handler }

// Do implements connect.HTTPClient. The handler runs until the response is read or
// closed, or the request's context ends.
func (p inProcess) Do(r *http.Request) (*http.Response, error) {
	who, _ := r.Context().Value(callerKey{}).(caller)
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+who.secret)
	r.Header.Set(origin.Header, origin.Console)
	r.Header.Del("Accept-Encoding")
	r.Header.Del("Connect-Accept-Encoding")
	r.RequestURI, r.RemoteAddr = r.URL.RequestURI(), who.address

	body, out := io.Pipe()
	w := &pipeWriter{PipeWriter: out, header: http.Header{}, response: make(chan *http.Response, 1)}
	go func() {
		defer context.AfterFunc(r.Context(), func() { out.CloseWithError(r.Context().Err()) })()
		defer w.WriteHeader(http.StatusOK)
		defer func() {
			if value := recover(); value != nil { // as in http.Server; a reverse proxy aborts this way
				panics.Report(nil, r.URL.Path, value)
				out.CloseWithError(fmt.Errorf("the call was interrupted: %v", value))
			}
			_ = out.Close()
		}()
		p.handler.ServeHTTP(w, r)
	}()
	res := <-w.response
	res.Body, res.Request = body, r
	return res, nil
}

// pipeWriter is the http.ResponseWriter of an in-process call.
type pipeWriter struct {
	*io.PipeWriter
	header   http.Header
	once     sync.Once
	response chan *http.Response
}

// Header implements http.ResponseWriter.
func (w *pipeWriter) Header() http.Header { return w.header }

// WriteHeader implements http.ResponseWriter.
func (w *pipeWriter) WriteHeader(status int) {
	w.once.Do(func() {
		w.response <- &http.Response{StatusCode: status, Status: http.StatusText(status), ProtoMajor: 1, ProtoMinor: 1, Header: w.header.Clone(), ContentLength: -1}
	})
}

// Write implements http.ResponseWriter.
func (w *pipeWriter) Write(p []byte) (int, error) {
	w.WriteHeader(http.StatusOK)
	return w.PipeWriter.Write(p)
}

// Flush implements http.Flusher.
func (w *pipeWriter) Flush() { w.WriteHeader(http.StatusOK) }
