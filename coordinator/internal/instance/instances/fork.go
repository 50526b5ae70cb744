package instances

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	maxForks = 256
	// maxNamed limits the forks that an error lists.
	maxNamed = 16
)

// ForkInstance implements InstanceServiceHandler: one snapshot, and then the starts.
func (s *Service) ForkInstance(ctx context.Context, req *connect.Request[skerryv1.ForkInstanceRequest]) (_ *connect.Response[skerryv1.ForkInstanceResponse], err error) {
	ctx, end := s.Starter.keyAges.begin(ctx, req.Header(), forkKey(req.Msg, 0))
	defer func() { end(err) }()
	until, err := waitUntil(req.Msg.WaitMs)
	switch {
	case err != nil:
		return nil, err
	case req.Msg.GetCount() > maxForks:
		return nil, problem.Limit("count", "256 forks", "fork several times, or start instances from a snapshot")
	}
	if req.Msg.GetFirstUse() {
		s.noteNewKeys(ctx, req.Msg)
	}
	if err := (Placement{s.Starter}).restore(ctx, req.Msg.GetInstanceId(), false); err != nil {
		return nil, err
	}
	start, image, err := s.forkTemplate(ctx, req.Msg)
	if err != nil {
		return nil, err
	}
	forks, err := s.startForks(ctx, req.Msg, start, until)
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(&skerryv1.ForkInstanceResponse{Instances: forks, Image: image}), nil
}

// noteNewKeys covers the forks that a call does not reach, because the snapshot or an earlier fork fails.
func (s *Service) noteNewKeys(ctx context.Context, req *skerryv1.ForkInstanceRequest) {
	leadershipLost := s.Starter.Scheduler.Turns.LeadershipLost()
	for i := range int(max(req.GetCount(), 1)) {
		s.Starter.newKeys.begin(agentKey{auth.Caller(ctx).Subject, forkKey(req, i)}, leadershipLost)
	}
}

// forkKey derives the idempotency key of one fork.
func forkKey(req *skerryv1.ForkInstanceRequest, i int) string {
	if req.GetIdempotencyKey() == "" {
		return ""
	}
	return fmt.Sprintf("fork.%x.%d", sha256.Sum256([]byte(req.GetInstanceId()+" "+req.GetIdempotencyKey())), i)
}

// forkTemplate returns the request that starts a fork. A repeated call uses the snapshot of
// its first fork.
func (s *Service) forkTemplate(ctx context.Context, req *skerryv1.ForkInstanceRequest) (*skerryv1.StartInstanceRequest, *skerryv1.Image, error) {
	to, source, err := s.get(ctx, req.GetInstanceId())
	if err != nil {
		return nil, nil, err
	}
	start := &skerryv1.StartInstanceRequest{Spec: cmp.Or(source.GetSpec(), &skerryv1.InstanceSpec{}), Runner: req.GetRunner(), FirstUse: req.GetFirstUse()}
	if start.Spec.GetWorkspace() {
		if start.Runner = to.Link.Name; req.GetRunner() != "" && req.GetRunner() != start.Runner {
			return nil, nil, problem.Invalid("runner", "omit it", "the instance mounts the workspace, so its forks stay on runner %q", start.Runner)
		}
	}
	if start.Spec.GetGroup() != "" { // a fork must not get the connections that are meant for its source
		start.Spec.Aliases, start.Spec.Hostname = nil, ""
	}
	pinMountedImages(ctx, s.Images.Finder, start, source)
	labels := map[string]string{}
	maps.Copy(labels, start.Spec.GetLabels())
	maps.Copy(labels, req.GetLabels())
	start.Spec.Labels, start.Spec.TimeoutS = labels, cmp.Or(req.GetTimeoutS(), start.Spec.GetTimeoutS())
	image, err := s.forkImage(ctx, req, start)
	start.Spec.Image = image.GetId()
	return start, image, err
}

func (s *Service) forkImage(ctx context.Context, req *skerryv1.ForkInstanceRequest, start *skerryv1.StartInstanceRequest) (*skerryv1.Image, error) {
	if req.GetIdempotencyKey() != "" && !req.GetFirstUse() {
		first, err := s.Starter.find(ctx, forkKey(req, 0), "")
		if err != nil {
			return nil, err
		}
		if first != nil {
			start.Spec = first.GetSpec() // the source's filter may have changed since
			image := s.Images.Finder.Describe(ctx, first.GetAgent(), first.GetSpec().GetImage(), first.GetRunner())
			return cmp.Or(image, &skerryv1.Image{Id: first.GetSpec().GetImage()}), nil
		}
	}
	if why := routing.WhyOnlyKnown(ctx); why != "" {
		return nil, problem.Draining(req.GetRunner(), why)
	}
	res, err := s.SnapshotInstance(ctx, connect.NewRequest(&skerryv1.SnapshotInstanceRequest{InstanceId: req.GetInstanceId()}))
	if err != nil {
		return nil, err
	}
	return res.Msg.GetImage(), nil
}

// startForks records the first fork before the others. A bad request so fails once, and a
// repeated call finds the snapshot.
func (s *Service) startForks(ctx context.Context, req *skerryv1.ForkInstanceRequest, template *skerryv1.StartInstanceRequest, until time.Time) ([]*skerryv1.Instance, error) {
	count := max(req.GetCount(), 1)
	forks, errs := make([]*skerryv1.Instance, count), make([]error, count)
	start := func(i int, bootUntil time.Time) {
		one := proto.CloneOf(template)
		one.IdempotencyKey, one.WaitMs = forkKey(req, i), millisecondsUntil(bootUntil)
		forks[i], errs[i] = s.Starter.startQueued(ctx, one, until)
	}
	if count == 1 {
		start(0, until)
		return forks, errs[0]
	}
	start(0, time.Now())
	if errs[0] != nil {
		return nil, errs[0]
	}
	task.Each(errs, links.MaxConcurrent, func(i int, _ error) {
		if i > 0 {
			start(i, until)
		} else if to, err := s.Router.Route(ctx, "instanceId", forks[0].GetId()); err == nil {
			forks[0] = await(ctx, to, forks[0], until)
		}
	})
	if err := cmp.Or(errs...); err != nil {
		return nil, partlyForked(req, slices.DeleteFunc(forks, func(i *skerryv1.Instance) bool { return i == nil }), err)
	}
	return forks, nil
}

// partlyForked adds the forks that were started to the error of another.
func partlyForked(req *skerryv1.ForkInstanceRequest, started []*skerryv1.Instance, cause error) error {
	var names []string
	for _, i := range started[:min(len(started), maxNamed)] {
		names = append(names, i.GetId())
	}
	if len(started) > maxNamed {
		names = append(names, "...")
	}
	e := copyOf(cause)
	e.Message = fmt.Sprintf("started %d of %d forks (%s), but not the others: %s", len(started), req.GetCount(), strings.Join(names, ", "), e.Message)
	e.Remedy = strings.TrimSuffix("use or delete those forks; "+e.Remedy, "; ")
	e.Retryable = e.Retryable && req.GetIdempotencyKey() != ""
	return e
}

// copyOf returns an error of the coordinator or of a runner in a form that can be changed.
func copyOf(cause error) *problem.Error {
	e := *rpcerr.From(cause)
	if wire := (*connect.Error)(nil); connect.IsWireError(cause) && errors.As(cause, &wire) {
		p := problem.Of(cause)
		e = problem.Error{Code: wire.Code(), Reason: p.GetReason(), Message: wire.Message(), Limit: p.GetLimit(), Retryable: p.GetRetryable()}
	}
	return &e
}
