// Package instanceio has the calls that the clients of instances share: waiting for a start,
// and streaming files.
package instanceio

import (
	"cmp"
	"context"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

const (
	// poll is how often a wait reports its reason.
	poll = time.Second
	// retryFor is how long a wait tolerates unreachable daemons.
	retryFor = time.Minute
)

// Create calls StartInstance, again while a pool has no pilot, and passes that reason to
// waiting. The instance may still be starting.
func Create(ctx context.Context, api skerryv1connect.InstanceServiceClient, req *skerryv1.StartInstanceRequest, waiting func(string)) (*skerryv1.Instance, error) {
	if req = proto.CloneOf(req); req.WaitMs == nil {
		req.WaitMs = new(uint32(poll.Milliseconds()))
	}
	for {
		res, err := api.StartInstance(ctx, connect.NewRequest(req))
		if err == nil {
			return res.Msg.Instance, nil
		}
		if problem.Of(err).GetReason() != problem.WaitingForPilot {
			return nil, err
		}
		if waiting(strings.TrimSuffix("waiting for a pilot of pool "+req.Runner, " of pool ")); !pause.For(ctx, poll) {
			return nil, err
		}
	}
}

// Await returns an instance once it has started, or an error with the detail of its failure.
// It passes the detail to waiting about once a second.
func Await(ctx context.Context, api skerryv1connect.InstanceServiceClient, in *skerryv1.Instance, waiting func(string)) (*skerryv1.Instance, error) {
	if PatienceOf(ctx).Limit() < retryFor {
		ctx = WithPatience(ctx, retryFor)
	}
	defer WaitOf(ctx).End()
	for in.State == skerryv1.InstanceStarting {
		waiting(cmp.Or(in.Detail, in.State))
		var err error
		if in, err = PollStart(ctx, api, in, poll); err != nil {
			return nil, err
		}
	}
	return in, Started(in)
}

// PollStart returns a starting instance when it has left that state, or after wait. The caller ends the context's Wait.
func PollStart(ctx context.Context, api skerryv1connect.InstanceServiceClient, in *skerryv1.Instance, wait time.Duration) (*skerryv1.Instance, error) {
	WaitOf(ctx).Starting(in.Detail)
	req := &skerryv1.GetInstanceRequest{InstanceId: in.Id, WaitMs: new(uint32(wait.Milliseconds()))}
	for failed := (failures{}); ; {
		res, err := api.GetInstance(ctx, connect.NewRequest(req))
		if err == nil { // unlike in Call, the wait continues
			PatienceOf(ctx).Note(nil)
			return res.Msg.Instance, nil
		}
		if !failed.retry(ctx, err) {
			return nil, err
		}
	}
}

// Started returns an error for an instance that has stopped or failed.
func Started(in *skerryv1.Instance) error {
	if in.State != skerryv1.InstanceStopped && in.State != skerryv1.InstanceFailed {
		return nil
	}
	return &NotStartedError{in}
}

// NotStartedError reports an instance that was expected to run.
type NotStartedError struct{ Instance *skerryv1.Instance }

// Error implements error.
func (e *NotStartedError) Error() string {
	return "instance " + e.Instance.Id + " " + e.Instance.State + ": " + cmp.Or(e.Instance.Detail, "the runner gave no reason")
}

// AwaitsDeletion reports whether an instance is deleted, not stopped, when it expires.
func AwaitsDeletion(in *skerryv1.Instance) bool {
	return in.GetExpires() != nil && (in.State == skerryv1.InstanceStopped || in.State == skerryv1.InstanceFailed)
}

// ExpiryLabel says what happens to an instance at its time of expiry.
func ExpiryLabel(in *skerryv1.Instance) string {
	if AwaitsDeletion(in) {
		return "will be deleted"
	}
	return "expires"
}

// Attempt makes one call for a Queue. A start that has waited leaves further waits
// to the Queue, because an agent's concurrent calls are limited.
func Attempt(ctx context.Context, api skerryv1connect.InstanceServiceClient, req *skerryv1.StartInstanceRequest, waited bool) (*skerryv1.Instance, error) {
	req.WaitMs = cmp.Or(req.WaitMs, new(uint32(poll.Milliseconds())))
	if waited {
		req.WaitMs = new(uint32(0))
	}
	res, err := api.StartInstance(ctx, connect.NewRequest(req))
	if err != nil {
		return nil, err
	}
	return res.Msg.Instance, nil
}
