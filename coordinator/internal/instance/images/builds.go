package images

import (
	"cmp"
	"context"
	"slices"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/audit"
	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/internal/api/action"
	"skerry.internal/internal/api/buildrecord"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Builds implements skerry.v1.BuildService. One runner keeps each record, and checks its owner.
type Builds struct {
	Store  statestore.Store
	Links  links.Directory
	Router routing.InstanceRouter
}

// CreateBuild implements BuildServiceHandler. It skips a runner that has no space for the record.
func (s Builds) CreateBuild(ctx context.Context, req *connect.Request[skerryv1.CreateBuildRequest]) (res *connect.Response[skerryv1.CreateBuildResponse], _ error) {
	runners, err := s.candidates(auth.Caller(ctx), req.Msg.GetRunner())
	for _, runner := range runners[:min(len(runners), maxSources)] {
		var to routing.Target
		if to, err = s.reach(ctx, runner); err != nil {
			continue
		}
		res, err = routing.Forward(ctx, to, req.Msg, to.Link.Builds.CreateBuild, routing.Repeatable)
		if connect.CodeOf(err) != connect.CodeResourceExhausted {
			break
		}
	}
	return res, err
}

// candidates returns the runners that can keep a new record. The runner of the steps is first, so that
// the build depends on no other. Pilots are last, because their records end with them.
func (s Builds) candidates(caller auth.Identity, named string) ([]string, error) {
	var runners []string
	none := problem.New(connect.CodeUnavailable, problem.NoRunner, "", "no runner that stores builds is connected").Suggest("%s", action.CheckRunners).Retry()
	for _, link := range s.Links.All() {
		switch {
		case !caller.Allows(link.Name):
		case link.KnowsBuilds():
			runners = append(runners, link.Name)
		default:
			none = routing.TooOld(link, "", "build records")
		}
	}
	if len(runners) == 0 {
		return nil, none
	}
	view := s.Store.Read()
	rank := func(runner string) int {
		switch {
		case view.Pilot(runner) != nil:
			return 2
		case runner == named:
			return 0
		}
		return 1
	}
	runners = preferred(view, runners)
	slices.SortStableFunc(runners, func(a, b string) int { return rank(a) - rank(b) })
	return runners, nil
}

func (s Builds) reach(ctx context.Context, runner string) (routing.Target, error) {
	agent := auth.Caller(ctx).Subject
	if err := routing.NotPurged(s.Store.Read(), agent); err != nil {
		return routing.Target{}, err
	}
	return s.Router.Reach(agent, runner, "")
}

func (s Builds) route(ctx context.Context, text string) (routing.Target, error) {
	id, err := ids.Parse(buildrecord.IDKind, text)
	if err != nil {
		return routing.Target{}, buildrecord.NotFound()
	}
	runner := s.Store.Read().RunnerByNumber(id.Runner())
	if runner == nil || !auth.Caller(ctx).Allows(runner.GetName()) {
		return routing.Target{}, buildrecord.NotFound()
	}
	to, err := s.reach(ctx, runner.GetName())
	if err == nil && !to.Link.KnowsBuilds() {
		return routing.Target{}, buildrecord.NotFound()
	}
	return to, err
}

// UpdateBuild implements BuildServiceHandler. The audit log gets the result and refusals, but not the progress.
func (s Builds) UpdateBuild(ctx context.Context, req *connect.Request[skerryv1.UpdateBuildRequest]) (*connect.Response[skerryv1.UpdateBuildResponse], error) {
	to, err := s.route(ctx, req.Msg.GetBuildId())
	if err != nil {
		return nil, err
	}
	res, err := routing.Forward(ctx, to, req.Msg, to.Link.Builds.UpdateBuild, routing.Repeatable)
	if err == nil && req.Msg.GetResult() == nil {
		audit.Unchanged(ctx)
	}
	return res, err
}

// GetBuild implements BuildServiceHandler.
func (s Builds) GetBuild(ctx context.Context, req *connect.Request[skerryv1.GetBuildRequest]) (*connect.Response[skerryv1.GetBuildResponse], error) {
	to, err := s.route(ctx, req.Msg.GetBuildId())
	if err != nil {
		return nil, err
	}
	return routing.Forward(ctx, to, req.Msg, to.Link.Builds.GetBuild, routing.Reads)
}

// DeleteBuild implements BuildServiceHandler.
func (s Builds) DeleteBuild(ctx context.Context, req *connect.Request[skerryv1.DeleteBuildRequest]) (*connect.Response[skerryv1.DeleteBuildResponse], error) {
	to, err := s.route(ctx, req.Msg.GetBuildId())
	if err != nil {
		return nil, err
	}
	return routing.Forward(ctx, to, req.Msg, to.Link.Builds.DeleteBuild, routing.Repeatable)
}

// ListBuilds implements BuildServiceHandler.
func (s Builds) ListBuilds(ctx context.Context, req *connect.Request[skerryv1.ListBuildsRequest]) (*connect.Response[skerryv1.ListBuildsResponse], error) {
	m := req.Msg
	if m.GetLimit() > buildrecord.MaxPage {
		return nil, problem.Limit("limit", "100 builds", "request fewer, and then the next page")
	}
	if _, err := ids.Parse(buildrecord.IDKind, m.GetPageToken()); err != nil && m.GetPageToken() != "" {
		return nil, problem.Invalid("pageToken", "use the token of the previous page", "is not valid")
	}
	m.Limit = cmp.Or(m.GetLimit(), buildrecord.MaxPage)
	asked := runnersToList(s.Store.Read(), s.Links, auth.Caller(ctx), (*links.Link).KnowsBuilds)
	pages, missing, err := routing.FanOut(ctx, asked, true, func(ctx context.Context, at *raftlogv1.Workspace) (*connect.Response[skerryv1.ListBuildsResponse], error) {
		to, err := s.reach(ctx, at.GetRunner())
		if err != nil {
			return nil, err
		}
		return routing.Forward(ctx, to, m, to.Link.Builds.ListBuilds, routing.Reads)
	})
	if err != nil {
		return nil, err
	}
	out, more := &skerryv1.ListBuildsResponse{UnreachableRunners: missing}, false
	for _, page := range pages {
		out.Builds = append(out.Builds, page.Msg.GetBuilds()...)
		more = more || page.Msg.GetNextPageToken() != ""
	}
	out.Builds, out.NextPageToken = routing.NewestPage(out.Builds, int(m.GetLimit()), more)
	return connect.NewResponse(out), nil
}
