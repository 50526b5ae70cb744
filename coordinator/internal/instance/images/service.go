package images

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/internal/api/action"
	"skerry.internal/internal/api/platform"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Service implements skerry.v1.ImageService.
type Service struct {
	Store    statestore.Store
	Finder   Finder
	Copier   *Copier
	Supplier *Supplier
	Replicas *Replicas
	Namer    *Namer
}

// connected returns the caller's runners that can store images now, the preferred one first.
func (s Service) connected(ctx context.Context) (runners []string) {
	for _, link := range s.Finder.Links.All() {
		if link.KnowsInstances() && auth.Caller(ctx).Allows(link.Name) {
			runners = append(runners, link.Name)
		}
	}
	return preferred(s.Store.Read(), runners)
}

// choose returns the named runner, or else the first that passes the most of the tests, in their order.
func (s Service) choose(ctx context.Context, named string, tests ...func(runner string) bool) (routing.Target, error) {
	view, caller := s.Store.Read(), auth.Caller(ctx)
	if err := routing.NotPurged(view, caller.Subject); err != nil {
		return routing.Target{}, err
	}
	if named != "" {
		if err := routing.CheckRunner(view, caller, named, "runner"); err != nil {
			return routing.Target{}, err
		}
		if err := routing.CheckProject(view, caller.Subject, named); err != nil {
			return routing.Target{}, err
		}
		return s.Finder.Router.Reach(caller.Subject, named, "runner")
	}
	runners := slices.DeleteFunc(s.connected(ctx), func(name string) bool { return !view.RunnerAdmits(name, caller.Subject) })
	for _, test := range tests {
		if passed := slices.DeleteFunc(slices.Clone(runners), func(name string) bool { return !test(name) }); len(passed) > 0 {
			runners = passed
		}
	}
	if len(runners) == 0 {
		return routing.Target{}, problem.New(connect.CodeUnavailable, problem.NoRunner, "", "no runner that stores images is connected").Suggest("%s", action.CheckRunners).Retry()
	}
	return s.Finder.Router.Reach(caller.Subject, runners[0], "runner")
}

// usable is false for a runner that executes, but cannot run instances.
func (s Service) usable(runner string) bool {
	return s.Store.Read().Runner(runner).GetStorageOnly() || s.Finder.Links.Census(runner).Report().GetSummary().GetProblem() == ""
}

// healthy is false for a runner that reports a failed or full disk.
func (s Service) healthy(runner string) bool {
	l := s.Finder.Links.Get(runner)
	return l != nil && l.Inventory().LaunchProblem == ""
}

func in(runners map[string]string) func(string) bool {
	return func(name string) bool {
		_, ok := runners[name]
		return ok
	}
}

// locate covers all of the caller's runners.
func (s Service) locate(ctx context.Context, agent, ref string) Location {
	return s.Finder.Index.Locate(agent, ref, s.Finder.Ask(ctx, agent, ref), s.connected(ctx)...)
}

// UploadImage implements ImageServiceHandler.
func (s Service) UploadImage(ctx context.Context, stream *connect.ClientStream[skerryv1.UploadImageRequest]) (*connect.Response[skerryv1.UploadImageResponse], error) {
	if !stream.Receive() && stream.Err() != nil {
		return nil, stream.Err()
	}
	asked, err := platform.Parse("platform", stream.Msg().GetPlatform())
	if err != nil {
		return nil, err
	}
	to, err := s.choose(ctx, stream.Msg().GetRunner(), slices.Insert(s.suits(asked), 0, s.healthy, s.usable)...)
	if err != nil {
		return nil, err
	}
	if asked == architectureOf(to) && !s.Finder.Index.pullsForOthers(to.Link) {
		stream.Msg().Platform = "" // an older runner takes no other
	}
	var res *connect.Response[skerryv1.UploadImageResponse]
	earlier, err := s.Namer.Give(ctx, to, stream.Msg().GetName(), func() (_ *skerryv1.Image, err error) {
		if res, err = routing.Upload(ctx, to, stream, to.Link.Images.UploadImage, routing.Repeatable); err != nil {
			return nil, err
		}
		return res.Msg.GetImage(), nil
	})
	if err != nil {
		return nil, err
	}
	res.Msg.EarlierNames = earlier
	return res, s.Copier.Keep(ctx, to, res.Msg.GetImage())
}

// TagImage implements ImageServiceHandler.
func (s Service) TagImage(ctx context.Context, req *connect.Request[skerryv1.TagImageRequest]) (*connect.Response[skerryv1.TagImageResponse], error) {
	index, agent := s.Finder.Index, auth.Caller(ctx).Subject
	if err := index.CheckReachable(agent, req.Msg.GetImage()); err != nil {
		return nil, inField("image", err)
	}
	req.Msg.Image = index.Resolve(agent, req.Msg.GetImage())
	at := s.locate(ctx, agent, req.Msg.GetImage())
	to, err := s.choose(ctx, "", in(at.Holders), s.healthy, at.hasWhole)
	if err == nil && len(at.Variants) > 1 { // somebody's pull of a foreign variant must not decide what gets the name
		at = at.For(s.wantedBy(ctx, to, "", ""))
		if at.Image == nil {
			e := problem.Missing("image", "only another architecture's variant of %.200q is stored", req.Msg.GetImage())
			e.Remedy = "pull it first, or use that variant's ID"
			return nil, e
		}
		req.Msg.Image = at.Image.GetId()
		to, err = s.choose(ctx, "", in(at.Holders), s.healthy, at.hasWhole)
	}
	if err == nil {
		err = s.Namer.Align(ctx, to, req.Msg.GetImage(), "")
	}
	if err != nil {
		return nil, err
	}
	if index.resolve(agent, normalized(req.Msg.GetName())) != nil { // a cache's name has no record, so it could not replace this one
		req.Msg.Cache = false
	}
	var res *connect.Response[skerryv1.TagImageResponse]
	tag := func() (_ *skerryv1.Image, err error) {
		if res, err = routing.Forward(ctx, to, req.Msg, to.Link.Images.TagImage, routing.Repeatable); err != nil {
			return nil, err
		}
		return res.Msg.GetImage(), nil
	}
	if req.Msg.GetCache() {
		if err := s.Namer.admitCacheName(ctx, req.Msg.GetName()); err != nil {
			return nil, err
		}
	}
	if req.Msg.GetCache() || req.Msg.GetName() == "" {
		_, err := tag()
		index.Changed(ctx, to.Link)
		return res, err
	}
	if _, err := s.Namer.Give(ctx, to, req.Msg.GetName(), tag); err != nil {
		return nil, err
	}
	return res, s.Copier.Keep(ctx, to, res.Msg.GetImage())
}

// inField moves a new error that names a field to another.
func inField(field string, err error) error {
	if e, ok := errors.AsType[*problem.Error](err); ok && e.Field != "" {
		e.Field = field
	}
	return err
}

// DeleteImage implements ImageServiceHandler.
func (s Service) DeleteImage(ctx context.Context, req *connect.Request[skerryv1.DeleteImageRequest]) (*connect.Response[skerryv1.DeleteImageResponse], error) {
	caller, m := auth.Caller(ctx), req.Msg
	owner := cmp.Or(m.GetAgent(), caller.Subject)
	if err := s.checkDeletion(caller, owner, m); err != nil {
		return nil, err
	}
	if _, err := s.choose(ctx, ""); err != nil {
		return nil, err
	}
	defer s.Replicas.Forget(owner)
	runners, own := s.connected(ctx), m.GetImage()
	if m.GetShared() || m.GetRelease() {
		own = ""
	}
	names := s.Namer.namesOf(owner, own)
	if m.GetUnnamed() {
		names = s.Namer.lost(owner)
	}
	out, err := s.deleteCopies(ctx, owner, runners,
		&skerryv1.DeleteImageRequest{Image: m.GetImage(), Shared: m.GetShared(), Unnamed: m.GetUnnamed(), Release: m.GetRelease(), Reclaim: m.GetReclaim()})
	noOwnCopy := connect.CodeOf(err) == connect.CodeNotFound || connect.CodeOf(err) == connect.CodePermissionDenied
	if err == nil || noOwnCopy && len(names) > 0 {
		err = s.Namer.delete(ctx, names)
	}
	if err != nil {
		return nil, err
	}
	if onlyFrees(m) {
		return connect.NewResponse(out), nil
	}
	what := "image " + m.GetImage()
	if m.GetUnnamed() {
		what = "your unused images without a name"
	}
	return connect.NewResponse(out), routing.NotifyOwner(ctx, s.Store, owner, "image_deleted", m.GetImage(), "deleted "+what)
}

func (s Service) checkDeletion(caller auth.Identity, owner string, m *skerryv1.DeleteImageRequest) error {
	switch {
	case m.GetShared() && (m.GetAgent() != "" || m.GetUnnamed()):
		return problem.Invalid("shared", "name only the image", "cannot be combined with agent or unnamed")
	case m.GetUnnamed() && m.GetImage() != "":
		return problem.Invalid("unnamed", "set only one of them", "cannot be combined with image")
	case caller.Role != skerryv1.RoleAdmin && (owner != caller.Subject || m.GetShared()):
		return problem.New(connect.CodePermissionDenied, problem.PermissionDenied, "omit agent and shared, or use an admin token",
			"only an admin can delete a shared image or another agent's")
	case owner != caller.Subject && s.Store.Read().Agent(owner) == nil:
		e := problem.Missing("agent", "no agent %.64q", owner)
		return e.Suggest("use a name from %s", action.ListAgents)
	}
	return nil
}

// onlyFrees reports whether a request names nothing to delete.
func onlyFrees(m *skerryv1.DeleteImageRequest) bool {
	return m.GetImage() == "" && !m.GetUnnamed() && (m.GetReclaim() || m.GetRelease())
}

// deleteCopies deletes an owner's copies on some runners.
func (s Service) deleteCopies(ctx context.Context, owner string, runners []string, req *skerryv1.DeleteImageRequest) (*skerryv1.DeleteImageResponse, error) {
	freed, errs := make([]*uint64, len(runners)), make([]error, len(runners))
	task.Each(runners, links.MaxConcurrent, func(i int, runner string) { freed[i], errs[i] = s.deleteCopy(ctx, owner, runner, req) })
	out := &skerryv1.DeleteImageResponse{FreedBytes: new(uint64)}
	for i, runner := range runners {
		if freed[i] != nil {
			*out.FreedBytes += *freed[i]
		} else if errs[i] == nil {
			out.UnmeasuredRunners = append(out.UnmeasuredRunners, runner)
		}
	}
	return out, outcomeOfDeletion(errs)
}

// deleteCopy returns nil bytes for an older runner.
func (s Service) deleteCopy(ctx context.Context, owner, runner string, req *skerryv1.DeleteImageRequest) (freed *uint64, _ error) {
	to, err := s.Finder.Router.Reach(owner, runner, "")
	if err != nil || onlyFrees(req) && !to.Link.ReclaimsImages() {
		return nil, err
	}
	res, err := routing.Forward(ctx, to, req, to.Link.Images.DeleteImage, routing.Repeatable)
	if err != nil {
		return nil, err
	}
	s.Finder.Index.Changed(ctx, to.Link)
	return res.Msg.FreedBytes, nil
}

func outcomeOfDeletion(errs []error) error {
	// A failure counts most, then a deletion, then a registry's image of that name.
	weight := func(err error) int {
		if err == nil {
			return 2
		}
		return cmp.Or(map[connect.Code]int{connect.CodeNotFound: -1, connect.CodePermissionDenied: 1}[connect.CodeOf(err)], 3)
	}
	if len(errs) == 0 {
		return rpcerr.OutcomeUnknown("the runners disconnected during the call")
	}
	return slices.MaxFunc(errs, func(a, b error) int { return weight(a) - weight(b) })
}
