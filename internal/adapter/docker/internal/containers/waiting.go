package containers

import (
	"context"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/api/instancerecord"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// slowStart is the time after which a client that leaves has given its start up. Docker completes a start without its client.
const slowStart = 10 * time.Second

type clientKey struct{}

// forClient makes the starts of a context wait only for as long as a request's client does.
func forClient(ctx context.Context, r *http.Request) context.Context {
	return context.WithValue(reportingTo(ctx, r), clientKey{}, r.Context())
}

// reportingTo makes the calls of a context say why they keep a request waiting.
func reportingTo(ctx context.Context, r *http.Request) context.Context {
	return instanceio.WaitOf(r.Context()).Apply(ctx)
}

// clientOf returns a context that ends when nobody waits for a start any more.
func clientOf(ctx context.Context) context.Context {
	if client, ok := ctx.Value(clientKey{}).(context.Context); ok {
		return client
	}
	return context.WithoutCancel(ctx)
}

// queue repeats a call while the cluster lacks capacity. It returns a fault if the start is given up.
func (i instance) queue(ctx context.Context, call func(waited bool) error) error {
	b := i.b
	wanted, leave := context.WithCancel(ctx)
	defer leave()
	defer context.AfterFunc(clientOf(ctx), leave)()
	defer b.update(func(r *record) { r.queued = false })
	var reason error
	err := b.t.starts.Do(wanted, func(err error) {
		reason = err
		b.update(func(r *record) { r.queued = instanceio.LacksCapacity(err) })
	}, func() error { return call(reason != nil) })
	switch {
	case wanted.Err() != nil && reason != nil: // even if the last attempt has succeeded
		err = reason
	case ctx.Err() != nil:
		return err
	}
	if fault := instanceio.FaultOfStart(err); fault != nil {
		return fault
	}
	return err
}

// startPoll is how soon a start learns what its instance waits for, and notices that its client has left.
const startPoll = 2 * time.Second

// checkChipWait gives a wait for chips up once the client has left.
func checkChipWait(ctx context.Context, in *skerryv1.Instance) error {
	if in.Spec.GetNpu() > 0 && instancerecord.AwaitsDevices(in) && clientOf(ctx).Err() != nil {
		return &instanceio.Fault{Cause: ending.NoCapacity, Detail: "the start was given up while " + in.Detail}
	}
	return nil
}

// restore brings an instance that a pilot has handed over to another pilot. It also waits for
// a handover in progress, unless the pilot can still serve the purpose.
func (i instance) restore(ctx context.Context, why purpose) error {
	id := i.b.get().Instance
	res, err := protocol.Call(ctx, i.api().GetInstance, &skerryv1.GetInstanceRequest{InstanceId: id})
	in := res.GetInstance()
	waits := i.b.get().Uncopied == nil && (why != forFiles || in.GetEndCause() == ending.PilotEnded)
	if err != nil || in.FromPool == "" && !waits {
		return err
	}
	if err := hostPaths(i).allow(); err != nil { // the next pilot checks the grant when the instance arrives
		return err
	}
	api := skerryv1connect.NewInstancePlacementServiceClient(i.b.t.cfg.API.Connection())
	return i.queue(ctx, func(bool) error {
		_, err := api.RestoreInstance(ctx, connect.NewRequest(&skerryv1.RestoreInstanceRequest{InstanceId: id}))
		if connect.CodeOf(err) == connect.CodeUnimplemented { // an older coordinator hands nothing over
			return nil
		}
		return err
	})
}
