package pools

import (
	"context"
	"sync"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/base/pause"
	"skerry.internal/internal/telemetry/waitreason"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// imageLife is how long a runner is assumed to keep an image that it has got for a waiting command.
const imageLife = 10 * time.Second

// pullPoll is how often a home is asked why its pull takes long.
const pullPoll = time.Second

// imageSupply is the pull or copy of a waiting command's image for one runner. mu guards it.
type imageSupply struct {
	runner string
	// epoch is the workspace's when the supply began.
	epoch uint64
	began time.Time
	stop  context.CancelFunc
	// arrived is zero until the runner has the image.
	arrived time.Time
	// err is a failure after which the supply is repeated.
	err error
	// pullWait is why the home's pull waits for its registry, or "".
	pullWait string
}

func imageJob(e *entry) string { return "image " + e.GetId() }

// dropSupply stops waiting for an entry's image. The pull itself continues, because others may share it. It needs mu.
func (e *entry) dropSupply() {
	if e.supply != nil {
		e.supply.stop()
		e.supply = nil
	}
}

// imageWait describes the entry's supply, which must not be nil.
func (e *entry) imageWait() wait {
	if e.image == "" {
		return wait{waitreason.Image, "its image to be on runner " + e.supply.runner}
	}
	if e.supply.pullWait != "" {
		return wait{waitreason.Image, "image: " + e.supply.pullWait}
	}
	text := "image: pulling " + e.image + ", or copying it to runner " + e.supply.runner
	if e.supply.err != nil {
		text += "; the last attempt failed: " + describeError(e.supply.err)
	}
	return wait{waitreason.Image, text}
}

// imageIsLate reports whether an entry has waited so long for its image that it should leave the chips to others. It needs mu.
func (v *visitor) imageIsLate(ws *raftlogv1.Workspace, e *entry) bool {
	if e.supply != nil && e.supply.epoch != ws.GetEpoch() { // it may need another runner now
		e.dropSupply()
	}
	if e.supply == nil || v.jobs.mayStart(imageJob(e)) {
		return false
	}
	return e.supply.err != nil || time.Since(e.supply.began) >= copyGrace
}

// supplyImage reports whether a runner has an entry's image, and otherwise starts to bring it there. It needs mu.
func (v *visitor) supplyImage(ctx context.Context, ws *raftlogv1.Workspace, e *entry, to string) (arrived bool) {
	if !e.GetHasImage() {
		return true
	}
	if v.jobs.mayStart(imageJob(e)) {
		if e.supply != nil && e.supply.runner == to && time.Since(e.supply.arrived) < imageLife {
			return true
		}
		wanted, stop := context.WithCancel(ctx)
		supply := &imageSupply{runner: to, epoch: ws.GetEpoch(), began: time.Now(), stop: stop}
		e.supply = supply
		v.jobs.start(ctx, imageJob(e), func() error {
			defer stop()
			return v.dispatcher.supply(ctx, wanted, e, placedOn(ws, to), supply)
		})
	}
	if e.supply != nil {
		e.obstacle = e.imageWait()
	}
	return false
}

// placedOn returns a workspace as it would be after a move to a runner.
func placedOn(ws *raftlogv1.Workspace, runner string) *raftlogv1.Workspace {
	there := proto.CloneOf(ws)
	there.Runner = runner
	there.VisitHome = ""
	if home := state.HomeOf(ws); runner != home {
		there.VisitHome = home
	}
	return there
}

// supply brings e's image to the runner of ws, and treats a failure as send would. wanted ends when e no longer waits for it.
func (d *dispatcher) supply(ctx, wanted context.Context, e *entry, ws *raftlogv1.Workspace, supply *imageSupply) error {
	caller, err := d.callerOf(e)
	if err != nil {
		return d.queue.refuse(ctx, e, waiting, err)
	}
	image, err := d.imageOf(ctx, caller, e)
	if err != nil {
		d.queue.mu.update(func() { supply.err = err })
		return err
	}
	stopFollowing := d.followPull(wanted, state.HomeOf(ws), image, supply)
	err = d.router.SupplyImage(auth.WithIdentity(wanted, caller), ws, image, d.finder.terms(caller, ws, e.Held, nil))
	stopFollowing()
	switch {
	case wanted.Err() != nil:
		return nil //nolint:nilerr // the command no longer waits for the image
	case err == nil:
		d.queue.mu.update(func() { supply.arrived = time.Now() })
		return nil
	case !refused(err):
		d.queue.mu.update(func() { supply.err = err })
		return err
	case d.triesElsewhere(e, ws, err):
		return nil
	}
	return d.queue.refuse(ctx, e, waiting, err)
}

// followPull keeps a supply's pullWait current until stop is called.
func (d *dispatcher) followPull(ctx context.Context, home, image string, supply *imageSupply) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var following sync.WaitGroup
	following.Go(func() {
		for pause.For(ctx, pullPoll) {
			l := d.finder.links.Get(home)
			if l == nil {
				continue
			}
			res, err := l.ImageSupply.GetImageRevision(ctx, connect.NewRequest(&skerryv1.GetImageRevisionRequest{Reference: image}))
			if err == nil {
				d.queue.mu.update(func() { supply.pullWait = input.Clip(res.Msg.GetPullWaitsFor(), input.MaxDetail) })
			}
		}
	})
	return func() {
		cancel()
		following.Wait()
		d.queue.mu.update(func() { supply.pullWait = "" })
	}
}

// imageOf returns the image of a waiting entry, or "" if its home no longer holds it.
// The home is asked with an assignment to no runner, so e must not be sent before the call has returned.
func (d *dispatcher) imageOf(ctx context.Context, caller auth.Identity, e *entry) (string, error) {
	d.queue.mu.Lock()
	image := e.image
	d.queue.mu.Unlock()
	if image != "" {
		return image, nil
	}
	storage, err := d.queue.open(ctx, e.storage)
	if err != nil {
		return "", err
	}
	assigned, err := assign(ctx, storage, e, "")
	if connect.CodeOf(err) == connect.CodeNotFound {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	image = routing.ImageOf(caller, assigned.GetRequest())
	d.queue.mu.update(func() { e.image = image })
	return image, nil
}
