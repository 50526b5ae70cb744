package kernels

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"net"

	"connectrpc.com/connect"

	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/format/decodelimit"
	"skerry.internal/proto/problem"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// Request is what program/server.py serves.
type Request struct {
	// Action is execute, create, list, restart or remove.
	Action string `json:"action"`
	// Context is an id. Empty means the default context of Language, which defaults to Python.
	Context  string            `json:"context,omitempty"`
	Language string            `json:"language,omitempty"`
	Cwd      string            `json:"cwd,omitempty"`
	Code     string            `json:"code,omitempty"`
	Env      map[string]string `json:"env,omitempty"`
}

// Context is a kernel with its variables.
type Context struct {
	ID       string `json:"id"`
	Language string `json:"language"`
	Cwd      string `json:"cwd"`
}

// Response comes from the sandbox, so it is untrusted.
type Response struct {
	// Status, as in HTTP, and Message are set if the server refused.
	Status   int       `json:"status"`
	Message  string    `json:"message"`
	Contexts []Context `json:"contexts"`
	// Events has the lines of an execution. Closing it before its end interrupts the code.
	Events io.ReadCloser `json:"-"`
}

const maxResponse = 64 << 10

// ErrCut means that the sandbox or the connection ended during a request.
var ErrCut = problem.New(connect.CodeAborted, problem.OutcomeUnknown, "check that the sandbox runs, and repeat the call", "the connection to the sandbox's kernels broke")

var errForeign = problem.Invalid("", "end any other program on that port", "the kernel server on port %d of the sandbox gave no valid response", port)

// Ask sends a request, and starts the server if necessary. The caller closes Events; so does ctx.
func Ask(ctx context.Context, api skerryv1connect.ExecutionServiceClient, instance string, req Request) (*Response, error) {
	conn, err := dial(ctx, api, instance)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	r := bufio.NewReaderSize(conn, maxResponse)
	res := &Response{Events: events{r, func() error { stop(); return conn.Close() }}}
	err = json.NewEncoder(conn).Encode(req)
	var line []byte
	if err == nil {
		line, err = r.ReadSlice('\n')
	}
	switch {
	case err != nil && len(line) == 0:
		err = ErrCut
	case err != nil || decodelimit.Default.JSON(line) != nil || json.Unmarshal(line, res) != nil:
		err = errForeign
	default:
		return res, nil
	}
	_ = res.Events.Close()
	return nil, err
}

func dial(ctx context.Context, api skerryv1connect.ExecutionServiceClient, instance string) (net.Conn, error) {
	conn, err := instanceio.Dial(ctx, api, instance, port)
	if problem.Of(err).GetReason() != problem.PortClosed {
		return conn, err
	}
	failed := Start(ctx, api, instance)
	conn, err = instanceio.Dial(ctx, api, instance, port)
	switch reason := problem.Of(err).GetReason(); {
	case err == nil:
		return conn, nil
	case reason == problem.NotFound || reason == problem.InstanceNotRunning:
		return nil, ErrCut
	}
	return nil, cmp.Or(failed, err)
}

type events struct {
	io.Reader
	close func() error
}

// Close implements io.Closer.
func (e events) Close() error { return e.close() }
