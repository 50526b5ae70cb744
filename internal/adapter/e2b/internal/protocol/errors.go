package protocol

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/proto/problem"
)

// Error is a refusal with an HTTP status.
type Error struct {
	Status  int    `json:"code"`
	Message string `json:"message"`
	// These are set as E2B's proxy sets them. Clients compare its messages, so Detail has the cause.
	SandboxID string `json:"sandboxId,omitempty"`
	Port      uint32 `json:"port,omitempty"`
	Detail    string `json:"detail,omitempty"`
	// notRunning marks the result of NotRunning.
	notRunning bool
	// retry says that the same request may succeed later.
	retry bool
}

// Error implements error.
func (e *Error) Error() string { return e.Message }

// Errorf returns an Error.
func Errorf(status int, format string, args ...any) *Error {
	return &Error{Status: status, Message: fmt.Sprintf(format, args...)}
}

// Unsupported refuses a feature of E2B by its name.
func Unsupported(what, remedy string) *Error {
	return Errorf(http.StatusBadRequest, "%s is not supported by Skerry; %s", what, remedy)
}

// NotRunning is the error that the SDKs recognize, by "was not found", as a sandbox that is paused or gone.
func NotRunning(why string) *Error {
	e := Errorf(http.StatusBadGateway, "%s (a running sandbox was not found: it is paused, or the sandbox was killed or reached its end of life)", why)
	e.notRunning = true
	return e
}

// PortClosed is the response of E2B's proxy for a port without a server.
func PortClosed(instance string, port uint32) *Error {
	return &Error{Status: http.StatusBadGateway, Message: "The sandbox is running but port is not open", SandboxID: SandboxID(instance), Port: port,
		Detail: fmt.Sprintf("start a server that speaks HTTP on port %d", port)}
}

// FromProxy is InSandbox for a plain HTTP request, to which E2B's proxy responds if the sandbox does not run.
func FromProxy(instance string, err error) *Error {
	e := InSandbox(err)
	if !e.notRunning {
		return e
	}
	return &Error{Status: e.Status, Message: "The sandbox was not found", SandboxID: SandboxID(instance), Detail: e.Message}
}

// Gone reports whether an API call failed because its instance does not exist or does not run.
func Gone(err error) bool {
	p := problem.Of(err)
	ofInstance := p.GetField() == "instanceId" || p.GetField() == "options.instance" || p.GetField() == "instance" || p.GetField() == "executionId"
	return p.GetReason() == problem.InstanceNotRunning && !p.GetRetryable() || ofInstance && p.GetReason() == problem.NotFound
}

var statuses = map[connect.Code]int{
	connect.CodeInvalidArgument: http.StatusBadRequest, connect.CodeFailedPrecondition: http.StatusBadRequest, connect.CodeOutOfRange: http.StatusBadRequest,
	connect.CodeUnauthenticated: http.StatusUnauthorized, connect.CodePermissionDenied: http.StatusForbidden, connect.CodeNotFound: http.StatusNotFound,
	connect.CodeAlreadyExists: http.StatusConflict, connect.CodeAborted: http.StatusConflict, connect.CodeResourceExhausted: http.StatusTooManyRequests,
	connect.CodeUnavailable: http.StatusServiceUnavailable, connect.CodeDeadlineExceeded: http.StatusGatewayTimeout,
}

// Describe converts any error, such as one of the API.
func Describe(err error) *Error {
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	}
	e := &Error{Status: http.StatusInternalServerError, Message: err.Error(), retry: client.Temporary(err)}
	code := connect.CodeOf(err)
	if wire, ok := errors.AsType[*connect.Error](err); ok {
		if e.Message = wire.Message(); e.retry && problem.Of(err) == nil {
			e.Message = "the listener cannot reach its coordinators: " + e.Message
		} else if code == connect.CodeUnauthenticated {
			e.Message = strings.Replace(e.Message, "SKERRY_TOKEN, or send it as Authorization: Bearer", "E2B_API_KEY", 1)
		}
	} else if p, ok := errors.AsType[*problem.Error](err); ok {
		code = p.Code
	}
	switch status, known := statuses[code]; {
	case status == http.StatusTooManyRequests && !e.retry && problem.Of(err).GetReason() == problem.LimitExceeded:
		e.Status = http.StatusBadRequest // the request is too large
	case e.retry && status != http.StatusTooManyRequests:
		e.Status = http.StatusServiceUnavailable
	case known:
		e.Status = status
	}
	return e
}

// InSandbox is Describe for a call into a sandbox, where 404 means a missing file or process.
func InSandbox(err error) *Error {
	if Gone(err) {
		return NotRunning(Describe(err).Message)
	}
	return Describe(err)
}

// Fail writes an error as the response.
func Fail(w http.ResponseWriter, err error) {
	e := Describe(err)
	if !e.retry || e.Status == http.StatusServiceUnavailable { // Retry has already waited
		w.Header().Set("Should-Retry", "false")
	}
	Respond(w, e.Status, e)
}

var codes = map[int]connect.Code{
	http.StatusBadRequest: connect.CodeInvalidArgument, http.StatusUnauthorized: connect.CodeUnauthenticated, http.StatusForbidden: connect.CodePermissionDenied,
	http.StatusNotFound: connect.CodeNotFound, http.StatusConflict: connect.CodeAlreadyExists, http.StatusTooManyRequests: connect.CodeResourceExhausted,
	http.StatusBadGateway: connect.CodeUnavailable, http.StatusServiceUnavailable: connect.CodeUnavailable, http.StatusGatewayTimeout: connect.CodeDeadlineExceeded,
	http.StatusInsufficientStorage: connect.CodeResourceExhausted, http.StatusInternalServerError: connect.CodeInternal,
}

// FailCall is Fail for a request to envd, which may be a Connect call.
func FailCall(w http.ResponseWriter, r *http.Request, err error) {
	if r.Header.Get("Connect-Protocol-Version") == "" && !strings.HasPrefix(r.Header.Get("Content-Type"), "application/connect+") {
		Fail(w, FromProxy(SandboxOf(r.Context()).Instance, err))
		return
	}
	_ = connect.NewErrorWriter().Write(w, r, rpcError(r.Context(), err)) // it fails only if the client has left
}

// rpcError is InSandbox for a Connect handler.
func rpcError(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	err = Blame(ctx, err)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	e := InSandbox(err)
	return connect.NewError(codes[e.Status], e)
}
