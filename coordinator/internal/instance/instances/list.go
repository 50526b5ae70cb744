package instances

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/api/action"
	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	defaultPage = 100
	maxPage     = 1000
)

// Lister merges the runners' lists of instances.
type Lister struct {
	Store  statestore.Store
	Links  links.Directory
	Router routing.InstanceRouter
}

// List returns one page. Ids sort by time, so the last id is the page token for every runner.
func (l Lister) List(ctx context.Context, req *skerryv1.ListInstancesRequest) (*skerryv1.ListInstancesResponse, error) {
	if err := checkList(auth.Caller(ctx), req); err != nil {
		return nil, err
	}
	asked, single, err := l.runners(auth.Caller(ctx), req)
	if err != nil {
		return nil, err
	}
	ask := proto.CloneOf(req)
	ask.Limit, ask.Runner = cmp.Or(req.GetLimit(), defaultPage), ""
	ask.Agent, ask.Everybody = "", req.GetEverybody() && req.GetAgent() == ""
	ask.Usage = false // see addUsage
	pages, missing, err := routing.FanOut(ctx, asked, !single, func(ctx context.Context, at *raftlogv1.Workspace) (*connect.Response[skerryv1.ListInstancesResponse], error) {
		return l.page(ctx, at, ask)
	})
	if err != nil {
		return nil, err
	}
	out, more := &skerryv1.ListInstancesResponse{UnreachableRunners: missing}, false
	for _, page := range pages {
		out.Instances, out.Total = append(out.Instances, page.Msg.GetInstances()...), out.Total+page.Msg.GetTotal()
		more = more || page.Msg.GetNextPageToken() != ""
	}
	cutPage(l.Store.Read(), out, int(ask.GetLimit()), more)
	if req.GetUsage() {
		l.addUsage(ctx, asked, ask, out.Instances)
	}
	for _, i := range out.Instances {
		if req.GetEverybody() && i.GetSpec() != nil {
			instancerecord.Redact(i)
		}
	}
	return out, nil
}

// page asks one runner. One that is too old for groups has no members.
func (l Lister) page(ctx context.Context, at *raftlogv1.Workspace, req *skerryv1.ListInstancesRequest) (*connect.Response[skerryv1.ListInstancesResponse], error) {
	if link := l.Links.Get(at.GetRunner()); req.GetGroup() != "" && link != nil && !link.KnowsGroups() {
		return connect.NewResponse(&skerryv1.ListInstancesResponse{}), nil
	}
	to, err := l.Router.Reach(at.GetAgent(), at.GetRunner(), "runner")
	if err != nil {
		return nil, err
	}
	return routing.Forward(ctx, to, req, to.Link.Instances.ListInstances, routing.Reads)
}

// cutPage keeps the newest instances. A move's surplus copies are left out last, because they
// count in their runner's page.
func cutPage(view state.Reader, out *skerryv1.ListInstancesResponse, limit int, more bool) {
	byID := map[string]*skerryv1.Instance{}
	for _, i := range out.Instances {
		if !served(view, i) {
			out.Total--
			i = cmp.Or(byID[i.GetId()], i)
		}
		byID[i.GetId()] = i
	}
	out.Instances, out.NextPageToken = routing.NewestPage(slices.Collect(maps.Values(byID)), limit, more)
	out.Instances = slices.DeleteFunc(out.Instances, func(i *skerryv1.Instance) bool { return !served(view, i) })
}

func checkList(caller auth.Identity, req *skerryv1.ListInstancesRequest) error {
	states := []string{"", skerryv1.InstanceStarting, skerryv1.InstanceRunning, skerryv1.InstancePaused, skerryv1.InstanceStopped, skerryv1.InstanceFailed}
	_, badToken := ids.Parse(ids.Instance, req.GetPageToken())
	switch {
	case req.GetEverybody() && caller.Role != skerryv1.RoleAdmin:
		return problem.New(connect.CodePermissionDenied, problem.PermissionDenied, "omit everybody, or use an admin token", "only an admin can list the instances of all agents")
	case req.GetAgent() != "" && (!req.GetEverybody() || !input.NamePattern.MatchString(req.GetAgent())):
		return problem.Invalid("agent", "", "is not an agent's name in an admin's list").
			Suggest("set everybody and use a name from %s, or omit it", action.ListAgents)
	case req.GetLimit() > maxPage:
		return problem.Limit("limit", "1000 instances", "request fewer and use nextPageToken")
	case req.GetPageToken() != "" && badToken != nil:
		return rpcerr.BadPageToken()
	case !slices.Contains(states, req.GetState()):
		return problem.Invalid("state", "use starting, running, paused, stopped or failed", "unknown state")
	}
	return nil
}

// runners returns those that may have a matching instance. single says that the request names one.
func (l Lister) runners(caller auth.Identity, req *skerryv1.ListInstancesRequest) (asked []*raftlogv1.Workspace, single bool, err error) {
	view, named, agent := l.Store.Read(), req.GetRunner(), cmp.Or(req.GetAgent(), caller.Subject)
	if named != "" && (view.Runner(named) != nil || view.Pool(named) == nil) {
		return []*raftlogv1.Workspace{{Agent: agent, Runner: named}}, true, routing.CheckRunner(view, caller, named, "runner")
	}
	for _, r := range view.Runners() {
		name := r.GetName()
		if r.GetStorageOnly() && !l.mayStore(r, agent, req.GetIdempotencyKey() != "") || !caller.Allows(name) || named != "" && view.Pilot(name).GetPool() != named {
			continue
		}
		if census := l.Links.Census(name); census == nil || census.HasGuest(agent) || req.GetEverybody() && req.GetAgent() == "" && census.Report() != nil {
			asked = append(asked, &raftlogv1.Workspace{Agent: agent, Runner: name})
		}
	}
	return asked, false, nil
}

// mayStore reports whether pilots may have handed anything over to a storage runner. Its recorded
// holdings can lack the latest handover, so the lookup of a key does not rely on them.
func (l Lister) mayStore(r *raftlogv1.Runner, agent string, forKey bool) bool {
	if link := l.Links.Get(r.GetName()); link != nil {
		return link.HandsOver()
	}
	census := l.Links.Census(r.GetName())
	if census == nil && (forKey || r.GetHoldings() == nil) { // it has not connected to this leader
		return r.GetVersion() != ""
	}
	return census.HasGuest(agent) ||
		slices.ContainsFunc(r.GetHoldings().GetAgents(), func(h *raftlogv1.Holding) bool { return h.GetInstances()+h.GetVolumes() > 0 }) ||
		slices.ContainsFunc(census.Report().GetAgents(), func(a *skerryv1.AgentInstances) bool {
			return a.GetStopped() > 0 || len(a.GetNamedVolumes()) > 0
		})
}
