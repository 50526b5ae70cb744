// Package rpcerr builds the API errors that several parts of the coordinator return.
package rpcerr

import (
	"errors"
	"net/http"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/action"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// Writer writes an error in the protocol of a request that reaches no handler.
type Writer func(http.ResponseWriter, *http.Request, *problem.Error)

// From gives the typed form of any error.
func From(err error) *problem.Error {
	var e *problem.Error
	if errors.As(err, &e) {
		return e
	}
	return problem.New(connect.CodeInternal, problem.Internal, "see the coordinator's log for the cause", "internal error").Because(err)
}

// Relayed is From, but it also keeps what a runner responded.
func Relayed(err error) *problem.Error {
	var own *problem.Error
	var wire *connect.Error
	p := problem.Of(err)
	if p == nil || errors.As(err, &own) || !errors.As(err, &wire) {
		return From(err)
	}
	message := strings.TrimPrefix(strings.TrimSuffix(wire.Message(), "; "+p.GetRemedy()), p.GetField()+": ")
	e := &problem.Error{Code: wire.Code(), Reason: p.GetReason(), Message: message, Field: p.GetField(), Limit: p.GetLimit(), Retryable: p.GetRetryable()}
	return e.WithRemedyOf(p)
}

// Unreachable reports that a runner is not connected.
func Unreachable(runner string) *problem.Error {
	return problem.New(connect.CodeUnavailable, problem.RunnerUnreachable, "", "runner %q is not connected", runner).
		Suggest("repeat the call when the runner is up again (%s); if it is lost, an admin can reassign a replicated workspace", action.ListRunners).Retry()
}

// RunnerGone reports whether err says that a runner cannot be asked.
func RunnerGone(err error) bool {
	var e *problem.Error
	return errors.As(err, &e) && e.Reason == problem.RunnerUnreachable
}

// RunnerAway is RunnerGone, or a refusal by a daemon that is stopping. Either can pass with a restart.
func RunnerAway(err error) bool {
	return RunnerGone(err) || problem.Of(err).GetReason() == problem.ShuttingDown
}

// OutcomeUnknown reports that a change may have taken effect.
func OutcomeUnknown(format string, args ...any) *problem.Error {
	return problem.New(connect.CodeUnknown, problem.OutcomeUnknown, "check whether the change took effect before you repeat the call", format, args...)
}

// ShuttingDown reports that this coordinator is stopping.
func ShuttingDown() *problem.Error {
	return problem.New(connect.CodeUnavailable, problem.ShuttingDown, "repeat the call", "the coordinator is stopping").Retry()
}

// Refusal is the API's form of what the state refused.
func Refusal(f *raftlogv1.Failure) *problem.Error {
	codes := map[string]connect.Code{
		problem.IdempotencyMismatch: connect.CodeAlreadyExists,
		problem.Fenced:              connect.CodeAborted,
		problem.ReplicaBehind:       connect.CodeFailedPrecondition,
		problem.VersionConflict:     connect.CodeAborted,

		problem.NotFound:         connect.CodeNotFound,
		problem.NoRunner:         connect.CodeNotFound,
		problem.AlreadyExists:    connect.CodeAlreadyExists,
		problem.InvalidArgument:  connect.CodeInvalidArgument,
		problem.LimitExceeded:    connect.CodeResourceExhausted,
		problem.Unauthenticated:  connect.CodeUnauthenticated,
		problem.PermissionDenied: connect.CodePermissionDenied,
		problem.AuthorityChanged: connect.CodeAborted,
		problem.MemberRemoved:    connect.CodeFailedPrecondition,
		problem.AgentArchived:    connect.CodeFailedPrecondition,
		problem.RunnerCordoned:   connect.CodeFailedPrecondition,
		problem.DeletionPending:  connect.CodeFailedPrecondition,
		problem.RunnerInUse:      connect.CodeFailedPrecondition,
	}
	code, ok := codes[f.GetReason()]
	if !ok {
		code = connect.CodeInternal
	}
	e := &problem.Error{Code: code, Reason: f.GetReason(), Field: f.GetField(), Message: f.GetMessage(), Expected: f.GetExpected()}
	if e.Reason == problem.DeletionPending {
		e.Remedy = "wait for the deletion, or run: skerry deletion list"
	}
	return e
}

// NotLeader reports that a call had no effect and needs a leader.
func NotLeader(why string) *problem.Error {
	return problem.New(connect.CodeUnavailable, problem.NotLeader, "repeat the call", "%s", why).Retry()
}

// BadPageToken rejects a page token that the call did not issue.
func BadPageToken() *problem.Error {
	return problem.Invalid("pageToken", "use nextPageToken from the previous page, or omit it", "is not a valid page token for this call")
}
