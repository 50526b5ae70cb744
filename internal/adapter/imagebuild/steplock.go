package imagebuild

import (
	"context"
	"slices"
	"sync"
	"time"

	"skerry.internal/internal/base/pause"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// lockLabel has the name of the step that a hold is a bid for.
	lockLabel = "build-lock"
	// lockLease is how long a killed build keeps others waiting.
	lockLease = time.Minute
	lockPoll  = 500 * time.Millisecond
)

// stepLock is one build's attempt to be the only one that runs a step, among all clients of its agent.
//
// A build makes a bid, and has the lock once it sees no other bid. Of two builds, the one that looks later
// sees the other's bid. A build withdraws if it sees a bid with a lower ID, so one of them remains.
type stepLock struct {
	builder *Builder
	runner  string
	step    cacheStep
	// bid is nil while the build has none.
	bid *hold
}

// lockStep waits until no other build runs a step. It returns the result if another build has made it, or else unlock.
func (b *Builder) lockStep(ctx context.Context, runner string, t cacheStep) (result *skerryv1.Image, unlock func(), err error) {
	l := &stepLock{builder: b, runner: runner, step: t}
	unlock = func() { l.withdraw(ctx) }
	if result, err = l.await(ctx); result != nil || err != nil {
		unlock()
		return result, nil, err
	}
	return nil, unlock, nil
}

// storeFirstResult caches a step's image, unless a concurrent build has cached its own. It returns the one that is cached.
// The builds have run the step without the lock, so that none waits for the failures of the others.
func (b *Builder) storeFirstResult(ctx context.Context, image *skerryv1.Image, t cacheStep) (*skerryv1.Image, error) {
	// The name keeps it out of the list of images.
	if _, err := b.storeResult(ctx, image, cacheName(image.Id)); err != nil {
		return nil, err
	}
	first, unlock, err := b.lockStep(ctx, "", t)
	if first != nil {
		return first, nil
	}
	if err == nil { // a bid that fails, for example at a quota, must not lose the finished step
		defer unlock()
	}
	return b.storeResult(ctx, image, t.name)
}

func (l *stepLock) await(ctx context.Context) (*skerryv1.Image, error) {
	b := l.builder
	report := sync.OnceFunc(func() { b.Report("waiting for another build that runs the same step") })
	for {
		others, err := l.otherBids(ctx)
		if err != nil {
			return nil, err
		}
		// A build stores its result before it withdraws, so this must follow the search for bids.
		if result, err := b.findResult(ctx, l.step.name); result != nil || err != nil {
			return result, err
		}
		switch {
		case len(others) > 0:
			if l.bid != nil && slices.Min(others) < l.bid.instance {
				l.withdraw(ctx)
			}
			report()
			if !pause.For(ctx, lockPoll) {
				return nil, context.Cause(ctx)
			}
		case l.bid != nil:
			return nil, nil
		default:
			err := l.makeBid(ctx)
			if lacksTimeoutWhileStopped(err) { // a killed build's bid would block the step for a day
				return nil, nil
			}
			if err != nil {
				return nil, err
			}
		}
	}
}

func (l *stepLock) labels() map[string]string { return map[string]string{lockLabel: l.step.name} }

// otherBids returns instance IDs. It leaves out the bids on runners that are unreachable.
func (l *stepLock) otherBids(ctx context.Context) ([]string, error) {
	res, err := call(ctx, l.builder, l.builder.instances().ListInstances, &skerryv1.ListInstancesRequest{Labels: l.labels(), Limit: 1000})
	if err != nil {
		return nil, err
	}
	var others []string
	for _, in := range res.Msg.Instances {
		own := l.bid != nil && in.Id == l.bid.instance
		if !own && in.State != skerryv1.InstanceFailed {
			others = append(others, in.Id)
		}
	}
	return others, nil
}

func (l *stepLock) makeBid(ctx context.Context) error {
	spec := &skerryv1.InstanceSpec{Image: l.step.from.image.Id, Network: skerryv1.NetworkNone, TimeoutWhileStopped: true, Labels: l.labels()}
	return l.builder.inMachineWith(ctx, machineOptions{runner: l.runner, keep: true, lease: lockLease}, spec, func(m machine) error {
		bid, err := l.builder.stopAndHold(ctx, m)
		if err == nil {
			l.bid = &bid
		}
		return err
	})
}

func (l *stepLock) withdraw(ctx context.Context) {
	if l.bid != nil {
		_ = l.builder.release(ctx, *l.bid) // otherwise its lease ends it
		l.bid = nil
	}
}
