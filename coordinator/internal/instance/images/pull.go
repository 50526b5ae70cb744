package images

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/internal/api/action"
	"skerry.internal/internal/api/platform"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// PullImage implements ImageServiceHandler. The other runners get a moved tag when they next use it.
func (s Service) PullImage(ctx context.Context, req *connect.Request[skerryv1.PullImageRequest]) (*connect.Response[skerryv1.PullImageResponse], error) {
	m := req.Msg
	asked, err := platform.Parse("platform", m.GetPlatform())
	if err != nil {
		return nil, err
	}
	if s.copiesStored(ctx, m) {
		out, err := s.copyStored(ctx, m, asked)
		if err != nil {
			return nil, err
		}
		return connect.NewResponse(out), nil
	}
	var at Location
	if m.GetRunner() == "" || m.GetIfMissing() {
		at = s.locate(ctx, "", m.GetReference())
	}
	to, err := s.pullTarget(ctx, m, at.For(strings.Fields(asked)), asked)
	if err != nil {
		return nil, err
	}
	at = at.For(s.wantedBy(ctx, to, asked, m.GetPool()))
	out := &skerryv1.PullImageResponse{}
	if m.GetIfMissing() && m.GetReference() != "" {
		out.Image, err = s.withoutResolving(ctx, to, m.GetReference(), at)
		out.AlreadyStored = out.Image != nil && at.hasWhole(to.Link.Name)
	}
	if out.Image == nil && err == nil {
		if out.Image, err = s.Supplier.Pull(ctx, to, m.GetReference(), at.wanted); err == nil {
			err = s.Namer.notePull(ctx, m.GetReference(), out.Image)
		}
	}
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(out), nil
}

func (s Service) pullTarget(ctx context.Context, m *skerryv1.PullImageRequest, at Location, asked string) (routing.Target, error) {
	view := s.Store.Read()
	pulls := func(name string) bool { return s.Finder.Index.mayPull(at, name) }
	permanent := func(name string) bool { return view.Pilot(name) == nil }
	done := func(name string) bool { return m.GetIfMissing() && permanent(name) && at.hasWhole(name) }
	tests := []func(string) bool{done, pulls, s.healthy, permanent}
	tests = append(tests, s.suits(asked)...)
	tests = append(tests, at.hasWhole, in(at.Holders), s.usable)
	switch {
	case m.GetPool() == "":
		return s.choose(ctx, m.GetRunner(), tests...)
	case m.GetRunner() != "":
		return routing.Target{}, problem.Invalid("pool", "set only one of them", "cannot be combined with runner")
	case view.Pool(m.GetPool()) == nil:
		return routing.Target{}, problem.Missing("pool", "no pool %.64q", m.GetPool()).Suggest("use a name from %s", action.ListPools)
	}
	stores := func(name string) bool { return view.Runner(name).GetStorageOnly() }
	if !slices.ContainsFunc(s.connected(ctx), stores) {
		e := problem.New(connect.CodeUnavailable, problem.NoRunner, "", "no storage runner that the token allows is connected").
			Suggest("%s", action.CheckRunners).Retry()
		e.Field = "pool"
		return routing.Target{}, e
	}
	return s.choose(ctx, "", slices.Insert(tests, 0, stores)...)
}

// withoutResolving gets all of a registry's image to a runner, if possible from others. It returns nil if the runner must pull it alone.
func (s Service) withoutResolving(ctx context.Context, to routing.Target, ref string, at Location) (_ *skerryv1.Image, err error) {
	runner := to.Link.Name
	switch pulls := s.Finder.Index.mayPull(at, runner); {
	case at.hasWhole(runner):
	case !pulls:
		_, err = s.Supplier.provide(ctx, to, "", ref, at, inFull)
	case s.Supplier.directs(to.Link) && (cmp.Or(at.wanted...) == architectureOf(to) || s.Finder.Index.pullsForOthers(to.Link)):
		err = s.Supplier.obtain(ctx, to, ref, at.wanted, inFull)
	default:
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	now := s.Finder.Index.Locate("", ref, Responses{}, runner).For(at.wanted)
	if now.Incomplete[runner] {
		return nil, nil
	}
	stored, _ := s.Finder.list(ctx, runner, &skerryv1.ListStoredImagesRequest{Image: ref}) // the pull reports a failure
	for _, m := range stored.GetImages() {
		if !now.Pullable || m.GetImage().GetArchitecture() == platform.Choose(at.wanted, now.Variants) {
			return m.GetImage(), nil
		}
	}
	return nil, nil
}
