package replication

import (
	"cmp"
	"context"
	"slices"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// maxOffers limits the runners that one attempt offers an instance or an image to.
const maxOffers = 16

type instanceMover interface {
	On(ctx context.Context, l *links.Link) ([]*skerryv1.Instance, error)
	Move(ctx context.Context, i *skerryv1.Instance, runner string) error
}

type imageIndex interface {
	Read(ctx context.Context, l *links.Link) error
	OnlyOn(runner string, keeps func(other string) bool) []*skerryv1.ImageName
}

type imageCopier interface {
	Fits(n *skerryv1.ImageName, runner string) bool
	CopyTo(ctx context.Context, n *skerryv1.ImageName, from, to string) error
}

// advanceInstances is the part of Advance for instances and named images.
func (m *Migrator) advanceInstances(ctx context.Context, out *raftlogv1.Migration, r *raftlogv1.Runner, now round) {
	instances, names, err := m.instancesLeft(ctx, r.GetName())
	if err != nil {
		// The runner's last report may lack its newest instances, so a restart must not end the migration.
		restarting := r.GetState() == skerryv1.RunnerUp || links.MayBeRestarting(r, r.GetDrain(), m.Mover.Store.Now())
		if restarting && rpcerr.RunnerAway(err) {
			out.Ended = false
		}
		m.reportUnlisted(out, r.GetName(), now.last, err)
		return
	}
	out.InstancesLeft, out.ImagesLeft = uint32(len(instances)), uint32(len(names))
	moves := m.namedVolumes(ctx, r.GetName())
	var live []*skerryv1.Instance
	for _, i := range instances {
		if i.GetState() != skerryv1.InstanceStopped {
			live = append(live, i)
			continue
		}
		moves = append(moves, pendingMove{i.GetId(), func() error { return m.moveInstance(ctx, r, i) }})
	}
	for _, n := range names { // last, because they stay usable meanwhile
		moves = append(moves, pendingMove{"image " + n.GetName() + " of " + n.GetAgent(), func() error { return m.copyImage(ctx, r, n) }})
	}
	m.jobOf(r).instances.tryAll(out, moves, now)
	for _, i := range live {
		out.Ended = out.GetEnded() && now.last
		busy := problem.New(connect.CodeUnavailable, problem.WorkspaceBusy, "it moves when it has stopped (skerry instance stop)", "it is %s", i.GetState())
		report(out, i.GetId(), cmp.Or[error](checkMovable(i), busy))
	}
}

// namedVolumes returns moves that fail until the volumes are deleted.
func (m *Migrator) namedVolumes(ctx context.Context, runner string) (moves []pendingMove) {
	known := m.Mover.Links.Census(runner).Report()
	if l := m.Mover.Links.Get(runner); l != nil {
		current, _ := l.CountInstances(ctx) // the last report stands in
		known = cmp.Or(current, known)
	}
	stays := func() error {
		return problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "uncordon the runner, so that the agent can copy its files and delete it", "named volumes do not move")
	}
	for _, a := range known.GetAgents() {
		for _, name := range instancerecord.LastingVolumes(a) {
			moves = append(moves, pendingMove{"named volume " + name + " of " + a.GetAgent(), stays})
		}
	}
	return moves
}

func (m *Migrator) instancesLeft(ctx context.Context, runner string) ([]*skerryv1.Instance, []*skerryv1.ImageName, error) {
	view, l := m.Mover.Store.Read(), m.Mover.Links.Get(runner)
	switch {
	case l == nil:
		return nil, nil, rpcerr.Unreachable(runner)
	case !l.MovesInstances():
		e := routing.TooOld(l, "", "moving instances and images")
		e.Remedy = "upgrade it; its instances continue meanwhile"
		return nil, nil, e
	}
	if err := m.Names.Read(ctx, l); err != nil {
		return nil, nil, err
	}
	instances, err := m.Instances.On(ctx, l)
	stays := func(other string) bool {
		return m.Mover.Links.Get(other) != nil && view.Runner(other).GetDrain() == nil
	}
	return instances, m.Names.OnlyOn(runner, stays), err
}

// reportUnlisted uses what is known of a runner that cannot be asked.
func (m *Migrator) reportUnlisted(out *raftlogv1.Migration, runner string, past bool, cause error) {
	held := m.Holdings(runner)
	if held != nil && len(held.GetAgents()) == 0 {
		return
	}
	for _, a := range held.GetAgents() {
		out.InstancesLeft += a.GetInstances()
		out.ImagesLeft += a.GetImages()
	}
	out.Ended = out.GetEnded() && past
	report(out, "the data of "+runner, cause)
}

func (m *Migrator) copyImage(ctx context.Context, from *raftlogv1.Runner, n *skerryv1.ImageName) error {
	allowed := m.tokensAllow(from, n.GetAgent())
	fits := func(runner string) bool { return allowed(runner) && m.Images.Fits(n, runner) }
	return m.offer(from, n.GetAgent(), fits, func(to string) error { return m.Images.CopyTo(ctx, n, from.GetName(), to) })
}

// checkMovable returns an error for an instance that stays even when it has stopped.
func checkMovable(i *skerryv1.Instance) error {
	switch {
	case i.GetSpec().GetGroup() != "" || i.GetSpec().GetJoin() != "":
		return problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "keep its files with skerry instance snapshot --name, and delete it",
			"it is in a group or joins another instance, and such instances do not move")
	case len(instancerecord.NamedVolumes(i.GetSpec())) > 0:
		return problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "keep its files with skerry instance snapshot --name, and delete it",
			"it mounts a named volume, and those do not move")
	}
	return nil
}

// moveInstance follows the workspace or the environment that an instance mounts.
func (m *Migrator) moveInstance(ctx context.Context, from *raftlogv1.Runner, i *skerryv1.Instance) error {
	if err := checkMovable(i); err != nil {
		return err
	}
	view := m.Mover.Store.Read()
	ws := cmp.Or(view.Workspace(i.GetWorkspace()), view.WorkspaceWith(i.GetSpec().GetEnvironmentId()))
	switch {
	case !view.MovesInstances():
		return problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "upgrade all coordinators", "a coordinator is too old for moving instances")
	case ws == nil && i.GetSpec().GetEnvironmentId() != "":
		return problem.New(connect.CodeUnavailable, problem.WorkspaceBusy,
			"wait for the agent's workspace; if the environment is a shared one, keep its files with skerry instance snapshot --name, and delete it",
			"it mounts an environment that has not moved")
	case ws.GetVisitHome() != "":
		return problem.New(connect.CodeUnavailable, problem.WorkspaceBusy, "it moves after that", "it follows workspace %s, which is on a visit", ws.GetId())
	case ws.GetRunner() == from.GetName() || routing.Usable(ws) != nil:
		return problem.New(connect.CodeUnavailable, problem.WorkspaceBusy, "it moves after that", "it follows workspace %s, which has not moved", ws.GetId())
	}
	allowed, architecture := m.tokensAllow(from, i.GetAgent()), m.Mover.Links.Census(from.GetName()).Report().GetSummary().GetArchitecture()
	architecture = cmp.Or(i.GetEmulated(), architecture)
	emulating := false
	fits := func(runner string) bool {
		l := m.Mover.Links.Get(runner)
		if l == nil || !l.MovesInstances() || view.Runner(runner).GetStorageOnly() || ws != nil && ws.GetRunner() != runner {
			return false
		}
		summary := l.Census.Report().GetSummary()
		runs := summary.GetArchitecture() == architecture || emulating && slices.Contains(summary.GetEmulates(), architecture)
		return allowed(runner) && summary.GetProblem() == "" && runs
	}
	move := func(to string) error { return m.Instances.Move(ctx, i, to) }
	if err := m.offer(from, i.GetAgent(), fits, move); err == nil || i.GetEmulated() == "" {
		return err
	}
	emulating = true // only for an instance that is emulated already
	return m.offer(from, i.GetAgent(), fits, move)
}

// offer tries the runners that fit until one accepts, and otherwise returns the first refusal.
func (m *Migrator) offer(from *raftlogv1.Runner, agent string, fits func(runner string) bool, move func(to string) error) error {
	var tried []string
	var first error
	for range maxOffers {
		to, err := m.destination(from, &raftlogv1.Workspace{Agent: agent}, func(runner string) bool { return !slices.Contains(tried, runner) && fits(runner) })
		if err != nil {
			e := rpcerr.From(err)
			e.Remedy = "it needs an upgraded runner of the same architecture that the agent's tokens allow, with free space and no cordon or problem in skerry runner list"
			return cmp.Or(first, error(e))
		}
		err = move(to)
		if err == nil {
			return nil
		}
		tried, first = append(tried, to), cmp.Or(first, failedOn(to, err))
	}
	return first
}

// failedOn adds the destination to the error of a move.
func failedOn(runner string, err error) error {
	o := obstacleOf(err)
	return problem.New(connect.CodeUnavailable, o.GetReason(), o.GetRemedy(), "the copy to runner %q failed: %s", runner, o.GetMessage())
}
