package runners

import (
	"cmp"
	"context"
	"slices"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/fit"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/internal/api/resources"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Service implements skerry.v1.RunnerService.
type Service struct {
	Store    statestore.Store
	Links    links.Directory
	Damage   *links.Damage
	Events   *links.Events
	Placer   placer
	Holdings holdings
	// Dependents names the runners that read an image which only a lender has, or returns "".
	Dependents func(lender string) string
	// Removing counts the queued commands that a runner's removal loses. report notifies their agents afterwards.
	Removing func(ctx context.Context, runner string) (queued int, report func(context.Context))
	Version  string
	Policy   string
}

// ListRunners implements RunnerServiceHandler: the replicated state with the
// live links' load.
func (s *Service) ListRunners(ctx context.Context, req *connect.Request[skerryv1.ListRunnersRequest]) (*connect.Response[skerryv1.ListRunnersResponse], error) {
	out := &skerryv1.ListRunnersResponse{}
	if name := req.Msg.GetRunner(); name != "" {
		view, id := s.Store.Read(), auth.Caller(ctx)
		if err := routing.CheckRunner(view, id, name, "runner"); err != nil {
			return nil, err
		}
		out.Runners = []*skerryv1.Runner{s.listed(view.Runner(name), id)}
		if id.Role == skerryv1.RoleAdmin {
			out.Runners[0].Events = s.Events.Of(name)
		}
		return connect.NewResponse(out), nil
	}
	for _, r := range s.Store.Read().Runners() {
		if auth.Caller(ctx).Allows(r.GetName()) {
			out.Runners = append(out.Runners, s.listed(r, auth.Caller(ctx)))
		}
	}
	for _, pool := range s.Store.Read().Pools() {
		out.Pools = append(out.Pools, pool.GetName())
	}
	return connect.NewResponse(out), nil
}

// listed is apiRunner with the network policies that the caller may name.
func (s *Service) listed(r *raftlogv1.Runner, caller auth.Identity) *skerryv1.Runner {
	out := s.apiRunner(r)
	if out.Instances == nil {
		return out
	}
	report := s.Links.Census(r.GetName()).Report()
	for _, name := range report.GetNetworks() {
		if caller.GrantsNetwork(name) || slices.Contains(report.GetPublicNetworks(), name) {
			out.InstanceNetworks = append(out.InstanceNetworks, name)
		}
	}
	if l := s.Links.Get(r.GetName()); l != nil {
		host := l.Inventory().Gangs
		for _, name := range host.GetNetworks() {
			if (caller.GrantsNetwork(name) || slices.Contains(host.GetPublicNetworks(), name)) && !slices.Contains(out.InstanceNetworks, name) {
				out.InstanceNetworks = append(out.InstanceNetworks, name)
			}
		}
	}
	return out
}

func (s *Service) apiRunner(r *raftlogv1.Runner) *skerryv1.Runner {
	live := s.Links.Get(r.GetName())
	out := &skerryv1.Runner{Name: r.GetName(), Number: r.GetNumber(), State: skerryv1.RunnerDown, Tier: r.GetTier(),
		Labels: r.GetLabels(), Version: r.GetVersion(), Slots: r.GetSlots(), LastSeen: r.GetChanged(), Schedule: r.GetSchedule(), ScheduleReason: r.GetScheduleReason(),
		StorageOnly: r.GetStorageOnly(), Pool: s.Store.Read().Pilot(r.GetName()).GetPool(), Drain: apiDrain(r, live), VersionSkew: versionSkew(s.Version, r.GetVersion())}
	out.Damage = s.Damage.OfRunner(r.GetName()).String()
	if live != nil {
		told := live.Inventory()
		out.Devices, out.Environments, out.Room, out.LaunchProblem = told.Devices, told.Environments, told.Room, told.LaunchProblem
		out.Capacity, out.Instances = told.Capacity, live.Census.Report().GetSummary()
		out.State, out.LastSeen = skerryv1.RunnerUp, timestamppb.New(live.Conn.LastSeen())
		out.Running, out.Queued = live.Running.Load(), live.Queued.Load()
	}
	if schedule := links.Schedule(r, live); schedule != out.Schedule {
		own := live.Inventory().OwnDrain
		out.Schedule, out.ScheduleReason = schedule, links.OwnDrainReason
		out.Drain = &skerryv1.RunnerDrain{Started: own.GetStarted(), Deadline: own.GetDeadline(), Remaining: out.Running + out.Queued, Instances: out.Instances.GetLive()}
	}
	if live != nil {
		out.Queued -= min(waitingRanks(live), out.Queued)
	}
	return out
}

func apiDrain(r *raftlogv1.Runner, live *links.Link) *skerryv1.RunnerDrain {
	d := r.GetDrain()
	if d == nil {
		return nil
	}
	out := &skerryv1.RunnerDrain{Started: d.GetStarted(), Deadline: d.GetDeadline(), LeaveRunning: d.GetLeaveRunning(), Ended: d.GetEnded(),
		Cancelled: d.GetCancelled(), Left: d.GetLeft(), Detail: d.GetDetail(), Migration: apiMigration(d.GetMigration())}
	if live != nil && d.GetEnded() == nil {
		out.Remaining, out.Instances = live.Live.Load(), live.Census.Report().GetSummary().GetLive()
	}
	return out
}

// ExplainPlacement implements RunnerServiceHandler.
func (s *Service) ExplainPlacement(ctx context.Context, req *connect.Request[skerryv1.ExplainPlacementRequest]) (*connect.Response[skerryv1.ExplainPlacementResponse], error) {
	id, view := auth.Caller(ctx), s.Store.Read()
	agent := cmp.Or(req.Msg.GetAgent(), id.Subject)
	if !id.Oversees(view, agent) {
		return nil, problem.Missing("agent", "no agent %.64q", agent)
	}
	policy := req.Msg.GetPolicy()
	switch policy {
	case "":
		policy = s.Policy
	case fit.Spread, fit.Pack:
	default:
		return nil, problem.Invalid("policy", "use spread or pack", "unknown policy")
	}
	selector, err := routing.Conditions(req.Msg.GetSelector(), "selector")
	if err != nil {
		return nil, err
	}
	r, err := resources.Parse("", &skerryv1.RunOptions{Cpus: req.Msg.GetCpus(), Memory: req.Msg.GetMemory()})
	if err != nil {
		return nil, err
	}
	d := fit.Workspace.Place(s.Placer.RunnersFor(view, agent), fit.Request{Scope: id.Runners, Selector: selector,
		Tier: input.Clip(req.Msg.GetTier(), input.MaxLabelText), NPU: req.Msg.GetNpu(), Policy: policy,
		Needs: fit.Needs{CPUs: r.CPUs, Memory: r.Memory, Volumes: req.Msg.GetVolumes()}})
	out := &skerryv1.ExplainPlacementResponse{Policy: policy}
	if current := view.Agent(agent).GetDefaultRunner(); id.Allows(current) {
		out.Current = current
	}
	for _, c := range d.Candidates {
		out.Candidates = append(out.Candidates, &skerryv1.PlacementCandidate{Runner: c.Runner, Reasons: c.Reasons})
	}
	for _, r := range d.Rejected {
		if r.Reason != fit.OutOfScope {
			out.Rejected = append(out.Rejected, &skerryv1.PlacementRejection{Runner: r.Runner, Reason: string(r.Reason), Message: r.Message})
		}
	}
	return connect.NewResponse(out), nil
}

// waitingRanks counts a runner's ranks that have not started, except any rank 0, which stands for its gang.
func waitingRanks(l *links.Link) (n uint32) {
	for _, r := range l.Inventory().Gangs.GetRanks() {
		if r.GetExecutionId() != r.GetGang() && !r.GetStarted() {
			n++
		}
	}
	return n
}
