package toolhost

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/toolspec"
	"skerry.internal/internal/telemetry/panics"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
	"skerry.internal/runnerd/internal/exec/supervised"
	"skerry.internal/sandbox/supervisor"
)

const (
	idleTime  = 5 * time.Minute
	workerURL = "http://worker"
)

var errExited = errors.New("the worker exited")

// worker is the daemon's connection to one running worker.
type worker struct {
	process *supervised.Process
	http    *http.Client
	calls   *connect.Client[skerryv1.CallWorkerRequest, skerryv1.CallWorkerResponse]
	exited  chan struct{}
	// quiet: it is held and reports no work. One that is not held exits unless it has work.
	quiet atomic.Bool

	mu   sync.Mutex
	held io.Closer // the request that keeps it alive, or nil
	idle *time.Timer
}

func newWorker(p *supervised.Process) *worker {
	handle := p.Handle()
	doer := &http.Client{Transport: &http.Transport{DisableCompression: true, MaxIdleConnsPerHost: 8, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		file, err := handle.Connect(ctx, toolspec.Port)
		for errors.Is(err, supervisor.ErrBusy) {
			time.Sleep(time.Millisecond)
			file, err = handle.Connect(ctx, toolspec.Port)
		}
		if err != nil {
			return nil, err
		}
		defer func() { _ = file.Close() }()
		return net.FileConn(file)
	}}}
	return &worker{process: p, http: doer, exited: make(chan struct{}), calls: connect.NewClient[skerryv1.CallWorkerRequest, skerryv1.CallWorkerResponse](
		doer, workerURL+skerryv1connect.ToolServiceCallWorkerProcedure, connect.WithReadMaxBytes(15<<20), connect.WithAcceptCompression("gzip", nil, nil))}
}

// hold waits until the worker listens, and keeps it alive for idleTime.
func (w *worker) hold(ctx context.Context) error {
	for !w.tryHold(ctx) {
		select {
		case <-w.exited:
			return errExited
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(5 * time.Millisecond):
		}
	}
	return nil
}

func (w *worker) tryHold(ctx context.Context) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.held != nil {
		return w.idle.Reset(idleTime)
	}
	// The request outlives the call, but only once it has a response.
	open, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer context.AfterFunc(ctx, cancel)()
	req, _ := http.NewRequestWithContext(open, http.MethodGet, workerURL+toolspec.HoldPath, nil) // a constant URL
	res, err := w.http.Do(req)                                                                   //nolint:bodyclose // closed by release
	if err == nil {
		w.held, w.idle = res.Body, time.AfterFunc(idleTime, w.release)
		go w.follow(res.Body)
	}
	return err == nil
}

func (w *worker) follow(states io.Reader) {
	defer w.quiet.Store(false)
	for state := make([]byte, 1); ; w.quiet.Store(state[0] == toolspec.Idle) {
		if _, err := io.ReadFull(states, state); err != nil {
			return
		}
	}
}

// release lets the worker exit once it has no work.
func (w *worker) release() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.held != nil {
		w.idle.Stop()
		_ = w.held.Close()
		w.held = nil
	}
	w.http.CloseIdleConnections()
}

func (w *worker) call(ctx context.Context, log *slog.Logger, req *skerryv1.CallWorkerRequest) (*skerryv1.CallWorkerResponse, error) {
	res, err := w.calls.CallUnary(ctx, connect.NewRequest(req))
	switch report := panicOf(err); {
	case err == nil:
		return res.Msg, nil
	case report != "":
		value, stack, _ := strings.Cut(report, "\n")
		panics.ReportText(log, "tool "+req.Tool, value, stack, "worker", req.Worker)
		return nil, problem.New(connect.CodeInternal, problem.Internal, "report this to an admin; the runner's log has the cause", "the tool failed because of a bug in Skerry")
	case connect.IsWireError(err), ctx.Err() != nil, connect.CodeOf(err) == connect.CodeResourceExhausted:
		return nil, err
	}
	w.release()
	return nil, problem.New(connect.CodeUnknown, problem.OutcomeUnknown, "check whether the call took effect before you repeat it", "the %s worker stopped during the call", req.Worker).Because(err)
}

// panicOf returns the start of the panic that a worker reports with err, or "".
func panicOf(err error) string {
	const limit = 16 << 10
	failure, ok := errors.AsType[*connect.Error](err)
	if !ok {
		return ""
	}
	report, _ := strconv.Unquote(failure.Meta().Get(toolspec.PanicHeader)) // empty unless it is valid
	return report[:min(len(report), limit)]
}
