package imagebuild

import (
	"context"
	"time"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// hold is an instance that shows other builds what this one uses. It is stopped, so it takes no capacity.
type hold struct {
	instance string
	// stopRenewing ends the renewal of the instance's timeout, which ends the hold if this process is killed.
	stopRenewing func()
}

// stopAndHold turns a machine that is kept into a hold, which outlasts ctx.
func (b *Builder) stopAndHold(ctx context.Context, m machine) (hold, error) {
	res, err := call(ctx, b, b.instances().StopInstance, &skerryv1.StopInstanceRequest{InstanceId: m.Instance})
	if err != nil {
		return hold{}, err
	}
	var lease time.Duration
	if accepted := res.Msg.Instance.GetSpec(); accepted.GetTimeoutWhileStopped() {
		lease = time.Duration(accepted.TimeoutS) * time.Second
	}
	return hold{instance: m.Instance, stopRenewing: b.renew(context.WithoutCancel(ctx), m.Instance, lease)}, nil
}

func (b *Builder) release(ctx context.Context, h hold) error {
	h.stopRenewing()
	return b.deleteInstance(ctx, h.instance)
}

// lacksTimeoutWhileStopped reports whether a start has failed because its runner is too old to end a hold by itself.
func lacksTimeoutWhileStopped(err error) bool {
	p := problem.Of(err)
	return p.GetReason() == problem.Unsupported && p.GetField() == "spec.timeoutWhileStopped"
}
