package containers

import (
	"context"
	"errors"
	"net/http"
	"os"
	"slices"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

const (
	retryPause = time.Second
	// longWaitMS is the API's longest wait.
	longWaitMS uint32 = 30_000
)

// instance makes the calls for a container's instance. Those that create, start or delete it need box.busy.
type instance struct{ b *box }

func (i instance) api() skerryv1connect.InstanceServiceClient { return i.b.t.cfg.API.Instances }

func (i instance) key() string { return "docker:" + i.b.id }

// id returns "" if there is none. It also finds one whose creation was not recorded.
func (i instance) id(ctx context.Context) (string, error) {
	if r := i.b.get(); r.Instance != "" || !r.Requested {
		return r.Instance, nil
	}
	list, err := protocol.Call(ctx, i.api().ListInstances, &skerryv1.ListInstancesRequest{IdempotencyKey: i.key()})
	if err != nil || len(list.Instances) == 0 {
		return "", err
	}
	i.b.note(func(r *record) { r.Instance = list.Instances[0].Id })
	return list.Instances[0].Id, nil
}

// purpose says why an instance boots.
type purpose int

const (
	// forMain runs the main process, and beforeMain holds it until a later boot.
	forMain purpose = iota
	beforeMain
	// forFiles also works during a drain. A halt must follow.
	forFiles
)

// boot creates or resumes the instance, and returns it when it is no longer starting.
func (i instance) boot(ctx context.Context, why purpose) (*skerryv1.Instance, error) {
	if err := links(i).begin(why); err != nil {
		return nil, err
	}
	in, err := i.bootOnce(ctx, why)
	if r := i.b.get(); mustRun(in, err) != nil && len(r.Binds) > 0 && r.Instance != "" && len(r.Runs) == 0 { // its copies must be filled again
		res, _ := protocol.Call(ctx, i.api().GetInstance, &skerryv1.GetInstanceRequest{InstanceId: r.Instance})
		if (ending.Replaceable(res.GetInstance()) || cutOffBeforeItRan(res.GetInstance())) && i.delete(ctx) == nil {
			return i.bootOnce(ctx, why)
		}
	}
	return in, err
}

// cutOffBeforeItRan also covers an instance that was then resumed on another pilot, without its copies.
func cutOffBeforeItRan(in *skerryv1.Instance) bool {
	cause := in.GetFault().GetCause()
	return in.GetStopped() != nil && in.StartTimes == nil && in.MainExecution == "" && (cause == ending.PilotEnded || cause == ending.Drain)
}

func (i instance) bootOnce(ctx context.Context, why purpose) (*skerryv1.Instance, error) {
	id, err := i.id(ctx)
	if err != nil {
		return nil, err
	}
	if id == "" {
		in, err := i.first(ctx, why)
		if err != nil {
			return nil, err
		}
		if !i.b.get().Held {
			in, err = i.settle(ctx, in)
			// An earlier listener may have created it for a file call.
			if mustRun(in, err) != nil || why != forMain || in.MainExecution != "" {
				return in, err
			}
		}
	} else if len(i.b.get().Binds) > 0 { // its copies are filled before it resumes
		if err := i.restore(ctx, why); err != nil {
			return nil, err
		}
	}
	if err := copies(i).fill(ctx, why); err != nil {
		return nil, err
	}
	return i.wake(ctx, why)
}

// first creates the instance, with a copy of each of the record's Binds.
func (i instance) first(ctx context.Context, why purpose) (*skerryv1.Instance, error) {
	if err := upgrade(ctx, i.b); err != nil {
		return nil, err
	}
	return hostPaths(i).untilAccepted(ctx, func() (*skerryv1.Instance, error) {
		call, err := i.create(ctx, why)
		if err != nil {
			return nil, err
		}
		in, err := i.send(ctx, call)
		if err != nil || i.b.get().Held {
			return in, err
		}
		if in, err = i.settle(ctx, in); ending.Replaceable(in) {
			return i.send(ctx, call)
		}
		return in, err
	})
}

// wake is boot for an instance that exists, and leaves its copies as they are.
func (i instance) wake(ctx context.Context, why purpose) (*skerryv1.Instance, error) {
	if err := hostPaths(i).allow(); err != nil {
		return nil, err
	}
	in, err := i.send(ctx, i.resume(i.b.get().Instance, why))
	if err != nil {
		return nil, err
	}
	return i.settle(ctx, in)
}

// send repeats a call while the runners are full.
func (i instance) send(ctx context.Context, call bootCall) (in *skerryv1.Instance, err error) {
	for lookups := 0; ; lookups++ {
		err = i.queue(ctx, func(waited bool) (err error) {
			in, err = call(ctx, waited)
			return err
		})
		id, source := refusedImage(i.b.get(), err)
		if id == "" || lookups == maxLookups {
			break
		}
		if err = i.regainImage(ctx, id, source, err); err != nil {
			break
		}
	}
	if in != nil {
		i.b.update(func(r *record) { r.Instance, r.Runner = in.Id, in.Runner })
	}
	return in, err
}

const maxLookups = 5

// regainImage follows a start that was refused for its image. That may be on a runner that was reconnecting,
// or it was evicted or has ended with a pilot since the container's creation.
func (i instance) regainImage(ctx context.Context, id, source string, refusal error) error {
	cfg := i.b.t.cfg
	image, err := cfg.Images.Find(ctx, id)
	if n := len(image.GetIncompleteOn()); n > 0 && n == len(image.GetRunners()) {
		err = refusal // no runner has all of it
	}
	switch {
	case err == nil && pause.For(ctx, retryPause/4):
		return nil
	case ctx.Err() != nil:
		return refusal
	case source != "":
		err = cfg.Images.Pull(ctx, source)
	}
	if err == nil {
		return nil
	}
	fault := &instanceio.Fault{Cause: ending.ImageUnavailable, Detail: "the cluster no longer has the container's image: " + protocol.Message(err)}
	if source == "" {
		fault.Detail = "the cluster no longer has the container's image, which is from no registry; build or load it again, with a name"
	}
	faults(i).report(fault)
	return fault
}

// bootCall creates or resumes an instance.
type bootCall func(ctx context.Context, waited bool) (*skerryv1.Instance, error)

func (i instance) resume(id string, why purpose) bootCall {
	req := &skerryv1.ResumeInstanceRequest{InstanceId: id, HoldMain: why == beforeMain, FilesOnly: why == forFiles,
		IdempotencyKey: protocol.NewID(), TimeoutS: uint32(i.b.t.cfg.Lease.Seconds())}
	if why == forMain {
		req.IdempotencyKey = i.b.get().StartKey
	}
	return func(ctx context.Context, _ bool) (*skerryv1.Instance, error) {
		res, err := i.api().ResumeInstance(ctx, connect.NewRequest(req))
		if err != nil {
			return nil, err
		}
		return res.Msg.Instance, nil
	}
}

func (i instance) create(ctx context.Context, why purpose) (bootCall, error) {
	i.b.update((*record).holdForShell)
	r, cfg := i.b.get(), i.b.t.cfg
	spec, err := i.b.t.spec(r)
	if err != nil {
		return nil, err
	}
	req := &skerryv1.StartInstanceRequest{Spec: spec, Runner: cfg.Runner, IdempotencyKey: i.key(), FirstUse: !r.Requested || r.keyUnused, Npu: r.Chips,
		RenewsTimeout: true, HoldMain: why != forMain, FilesOnly: why == forFiles && spec.Npu > 0}
	if err := copies(i).addTo(req); err != nil {
		return nil, err
	}
	if err := i.b.t.placeGroup(ctx, req); err != nil {
		return nil, err
	}
	i.b.update(func(r *record) { r.Requested = true })
	return func(ctx context.Context, waited bool) (*skerryv1.Instance, error) {
		i.b.update(func(r *record) { r.keyUnused = false })
		in, err := newerOptions.Try(req, func(text string) { cfg.Warn(text) }, func(req *skerryv1.StartInstanceRequest) (*skerryv1.Instance, error) {
			return i.attempt(ctx, req, waited)
		})
		req.FirstUse = req.FirstUse && instanceio.StartedNothing(err)
		i.b.update(func(r *record) { r.keyUnused = req.FirstUse })
		if p := problem.Of(err); p.GetReason() == problem.RunnerDraining || p.GetReason() == problem.WaitingForPilot {
			req.Runner = cfg.Runner // placeGroup may have named a pilot that is ending
		}
		return in, r.explainChips(explainHostNetwork(req.Spec, err))
	}, i.b.save()
}

func (i instance) attempt(ctx context.Context, req *skerryv1.StartInstanceRequest, waited bool) (*skerryv1.Instance, error) {
	in, err := instanceio.Attempt(ctx, i.api(), req, waited)
	if own := i.b.get().Chips; lacksChips(err) && req.Npu > own { // placeGroup has added those of a member that will fail itself
		req.Npu = own
		in, err = instanceio.Attempt(ctx, i.api(), req, waited)
	}
	if problem.Of(err).GetReason() == problem.IdempotencyMismatch {
		return i.earlier(ctx, req, err)
	}
	older := forOlderRunner(req, err)
	if older == nil {
		return in, err
	}
	if in, err = instanceio.Attempt(ctx, i.api(), older, waited); err == nil {
		i.b.t.cfg.Warn("the runner is too old to give a container's chips to its execs; ask an admin to upgrade it")
	}
	return in, err
}

// earlier returns the instance of an earlier request, which a lookup had missed because its runner was
// unreachable. That request can differ in the listener's labels, and in whether a client was attached.
func (i instance) earlier(ctx context.Context, req *skerryv1.StartInstanceRequest, mismatch error) (*skerryv1.Instance, error) {
	list, err := protocol.Call(ctx, i.api().ListInstances, &skerryv1.ListInstancesRequest{IdempotencyKey: i.key()})
	if err != nil {
		return nil, err
	}
	sameVolume := func(a, b *skerryv1.InstanceMount) bool { return a.NamedVolume == b.NamedVolume }
	for _, in := range list.Instances {
		if slices.EqualFunc(in.GetSpec().GetMounts(), req.Spec.Mounts, sameVolume) {
			return in, nil
		}
	}
	return nil, mismatch
}

// settle waits while the instance is starting.
func (i instance) settle(ctx context.Context, in *skerryv1.Instance) (*skerryv1.Instance, error) {
	defer instanceio.WaitOf(ctx).End()
	for in.State == skerryv1.InstanceStarting {
		err := checkChipWait(ctx, in)
		if err == nil {
			in, err = instanceio.PollStart(ctx, i.api(), in, startPoll)
		}
		if err != nil {
			return nil, err
		}
	}
	i.b.t.warnUnenforced(in)
	return in, nil
}

func mustRun(in *skerryv1.Instance, err error) error {
	if err != nil {
		return err
	}
	return instanceio.Started(in)
}

// holdFor runs the instance without its main process. It repeats work that was ended by a stop, because
// the request for an earlier run's can arrive late.
func (i instance) holdFor(ctx context.Context, why purpose, work func() error) (err error) {
	for range 3 {
		if err = mustRun(i.wake(ctx, why)); err == nil {
			err = work()
		}
		ended, ok := errors.AsType[*instanceio.NotStartedError](err)
		if ok && ended.Instance.State == skerryv1.InstanceFailed || !ok && problem.Of(err).GetReason() != problem.InstanceNotRunning {
			break
		}
	}
	return err
}

// halt stops an instance that is not a running container. One that never ran is deleted, so that a later start tries again.
func (i instance) halt() {
	ctx := i.b.ctx
	id, err := i.id(ctx)
	if id != "" {
		var res *skerryv1.StopInstanceResponse
		res, err = protocol.Call(ctx, i.api().StopInstance, &skerryv1.StopInstanceRequest{InstanceId: id, TimeoutS: new(uint32(0))})
		if r := i.b.get(); (res.GetInstance().GetState() == skerryv1.InstanceFailed || r.Held) && len(r.Runs) == 0 {
			err = i.delete(ctx)
		}
	}
	if err != nil && !isGone(err) {
		i.b.warn("instance not stopped; its timeout will do that", err)
	}
}

// whileHeld serves file calls for a container that does not run.
func (i instance) whileHeld(r *http.Request, use func() error) error {
	defer i.rest()
	if err := mustRun(i.boot(forClient(i.b.ctx, r), forFiles)); err != nil {
		return err
	}
	return use()
}

// rest is halt for an instance whose copies may have changed.
func (i instance) rest() {
	defer links(i).end()
	i.halt()
	if r := i.b.get(); len(r.Binds) > 0 && r.Uncopied == nil && copyBack(i.b) != nil {
		i.b.note(func(*record) {})
	}
}

func (i instance) delete(ctx context.Context) error {
	id, err := i.id(ctx)
	if id != "" {
		_, err = protocol.Call(ctx, i.api().DeleteInstance, &skerryv1.DeleteInstanceRequest{InstanceId: id})
	}
	if err != nil && !isGone(err) {
		return err
	}
	deleted := id != "" && err == nil
	i.b.note(func(r *record) {
		r.Instance, r.Held = "", false
		r.keyUnused = r.keyUnused || deleted
	})
	if err := i.b.t.copies.Remove(i.b.id); err != nil {
		return err
	}
	return os.RemoveAll(i.b.bindsFile())
}

func isGone(err error) bool {
	return connect.CodeOf(err) == connect.CodeNotFound || connect.CodeOf(err) == connect.CodeDataLoss
}

func hasEnded(err error) bool {
	return isGone(err) || problem.Of(err).GetReason() == problem.InstanceNotRunning
}

func (i instance) files() instanceio.Files {
	r := i.b.get()
	return instanceio.Files{API: i.b.t.cfg.API.InstanceFiles, Instance: r.Instance, User: r.Config.User}
}
