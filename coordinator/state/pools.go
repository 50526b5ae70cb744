package state

import (
	"regexp"
	"strings"

	"google.golang.org/protobuf/proto"

	"skerry.internal/proto/identity"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	indexPool    = "pool"
	indexStorage = "storage"

	maxPools = 100
	// keptPilots is how many ended pilots a pool remembers.
	keptPilots = 20
)

// PilotName matches the names that only pools give. Each is used once, so the
// certificate of a removed pilot needs no deny record to stay invalid.
var PilotName = regexp.MustCompile(`-pilot-[0-9a-f]{10}$`)

// Pool finds a pool by name.
func (r Reader) Pool(name string) *raftlogv1.Pool {
	return first[raftlogv1.Pool](r.txn, tablePools, indexID, name)
}

// Pools lists all pools by name.
func (r Reader) Pools() []*raftlogv1.Pool { return all[raftlogv1.Pool](r.txn, tablePools, indexID) }

// PoolSpec decodes a pool's specification.
func PoolSpec(pool *raftlogv1.Pool) *skerryv1.PoolSpec {
	spec := &skerryv1.PoolSpec{}
	_ = proto.Unmarshal(pool.GetSpec(), spec) // the leader encoded it
	return spec
}

// Pilot finds a pilot that has not ended.
func (r Reader) Pilot(name string) *raftlogv1.Pilot {
	return first[raftlogv1.Pilot](r.txn, tablePilots, indexID, name)
}

// PilotsOf lists a pool's pilots by name.
func (r Reader) PilotsOf(pool string) []*raftlogv1.Pilot {
	return all[raftlogv1.Pilot](r.txn, tablePilots, indexPool, pool)
}

// StorageRunners lists the runners that execute nothing, by name.
func (r Reader) StorageRunners() []*raftlogv1.Runner {
	return all[raftlogv1.Runner](r.txn, tableRunners, indexStorage)
}

// PoolRunner reports whether a runner is a storage runner or a pilot.
func (r Reader) PoolRunner(name string) bool {
	return r.Runner(name).GetStorageOnly() || r.Pilot(name) != nil
}

// Homed finds the workspace of an agent that has a storage runner. There is at most one.
func (r Reader) Homed(agent string) *raftlogv1.Workspace {
	for _, w := range r.WorkspacesOfAgent(agent) {
		if w.GetHome() != "" {
			return w
		}
	}
	return nil
}

// Pooled is Homed, unless an admin has moved the workspace to a permanent runner.
func (r Reader) Pooled(agent string) *raftlogv1.Workspace {
	if w := r.Homed(agent); w != nil && r.PoolRunner(w.GetRunner()) {
		return w
	}
	return nil
}

// ReplicationPolicy is a workspace's own policy, or on_commit while it is on a pilot or on a visit.
func ReplicationPolicy(w *raftlogv1.Workspace) string {
	if OnPilot(w) || w.GetVisitHome() != "" {
		return skerryv1.ReplicateOnCommit
	}
	return w.GetReplicationPolicy()
}

// OnPilot reports whether a workspace is away from its storage runner, on a pilot.
func OnPilot(w *raftlogv1.Workspace) bool {
	return w.GetHome() != "" && PilotName.MatchString(w.GetRunner())
}

func (p processor) putPool(_ *raftlogv1.Command, op *raftlogv1.Pool) *raftlogv1.Answer {
	old := p.Pool(op.GetName())
	switch {
	case op.GetName() == "":
		return refuse(problem.InvalidArgument, "spec.name", "is empty")
	case old == nil && len(p.Pools()) >= maxPools:
		return refuse(problem.LimitExceeded, "spec.name", "the cluster has %d pools; delete one", maxPools)
	}
	p.put(tablePools, &raftlogv1.Pool{Name: op.GetName(), Spec: op.GetSpec(), Ended: old.GetEnded()})
	return counted(1)
}

func (p processor) deletePool(_ *raftlogv1.Command, op *raftlogv1.Pool) *raftlogv1.Answer {
	name := op.GetName()
	pool := p.Pool(name)
	if pool == nil {
		return counted(0)
	}
	if n := len(p.PilotsOf(name)); n > 0 {
		return refuse(problem.RunnerInUse, "pool", "pool %q has %d pilots; end them first", name, n)
	}
	p.remove(tablePools, pool)
	return counted(1)
}

// createPilot records all pilots of a job, or none.
func (p processor) createPilot(cmd *raftlogv1.Command, op *raftlogv1.CreatePilot) *raftlogv1.Answer {
	all, pool, group := append([]*raftlogv1.CreatePilot{op}, op.GetOthers()...), p.Pool(op.GetPilot().GetPool()), ""
	if pool == nil {
		return refuse(problem.NotFound, "pool", "no pool %q", op.GetPilot().GetPool())
	}
	if refusal := p.refusePilots(pool, all); refusal != nil {
		return refusal
	}
	if len(all) > 1 {
		group = op.GetPilot().GetName()
	}
	for _, c := range all {
		if answer := p.createJoinToken(cmd, &raftlogv1.CreateJoinToken{Token: c.GetToken()}); answer.GetFailure() != nil {
			return answer
		}
		p.put(tablePilots, &raftlogv1.Pilot{Name: c.GetPilot().GetName(), Pool: pool.GetName(), Created: cmd.GetTime(), JoinTokenId: c.GetToken().GetId(), Group: group})
	}
	return counted(1)
}

func (p processor) refusePilots(pool *raftlogv1.Pool, all []*raftlogv1.CreatePilot) *raftlogv1.Answer {
	names, tokens := map[string]bool{}, map[string]bool{}
	for _, c := range all {
		name := c.GetPilot().GetName()
		if !PilotName.MatchString(name) || p.Pilot(name) != nil || p.Runner(name) != nil || names[name] {
			return refuse(problem.AlreadyExists, "", "%q is not a free name for a pilot", name)
		}
		names[name], tokens[c.GetToken().GetId()] = true, true
	}
	switch has, most := len(p.PilotsOf(pool.GetName())), int(PoolSpec(pool).GetMaxPilots()); {
	case has >= most:
		return refuse(problem.LimitExceeded, "pool", "pool %q has its maximum of %d pilots", pool.GetName(), most)
	case has+len(all) > most:
		return refuse(problem.LimitExceeded, "nodes", "pool %q has %d of at most %d pilots; end some, or raise its maximum", pool.GetName(), has, most)
	case len(tokens) < len(all):
		return refuse(problem.InvalidArgument, "token", "two pilots have the same join token")
	case len(all) > 1 && len(p.JoinTokens())+len(all) > maxJoinTokens:
		return refuse(problem.LimitExceeded, "", "there are %d join tokens; revoke some, or let them expire", len(p.JoinTokens()))
	}
	for _, c := range all {
		if refusal := p.refuseJoinToken(c.GetToken()); refusal != nil {
			return refusal
		}
	}
	return nil
}

// endPilot keeps the first reason. The other pilots of its job leave too.
func (p processor) endPilot(_ *raftlogv1.Command, op *raftlogv1.Pilot) *raftlogv1.Answer {
	pilot := proto.CloneOf(p.Pilot(op.GetName()))
	if pilot == nil {
		return counted(0)
	}
	if pilot.GetReason() == "" {
		pilot.Reason, pilot.Message = op.GetReason(), op.GetMessage()
	}
	pilot.Gone = pilot.GetGone() || op.GetGone()
	p.put(tablePilots, pilot)
	if pilot.GetGroup() == "" || pilot.GetReason() == "" {
		return counted(1)
	}
	for _, other := range p.PilotsOf(pilot.GetPool()) {
		if other.GetGroup() == pilot.GetGroup() && other.GetReason() == "" {
			other = proto.CloneOf(other)
			other.Reason, other.Message = pilot.GetReason(), strings.TrimSuffix("it ends with "+pilot.GetName()+": "+pilot.GetMessage(), ": ")
			p.put(tablePilots, other)
		}
	}
	return counted(1)
}

// removePilot leaves nothing of a pilot but an entry in its pool's short history.
func (p processor) removePilot(cmd *raftlogv1.Command, op *raftlogv1.Pilot) *raftlogv1.Answer {
	name := op.GetName()
	pilot := proto.CloneOf(p.Pilot(name))
	if pilot == nil {
		return counted(0)
	}
	if n := len(p.WorkspacesOfRunner(name)); n > 0 {
		return refuse(problem.RunnerInUse, "pilot", "pilot %q has %d workspaces", name, n)
	}
	p.removeRunner(cmd, &raftlogv1.RemoveRunner{Name: name, Force: true}) // it may never have had one
	for _, b := range p.BranchesOfRunner(name) {
		p.remove(tableBranches, b)
	}
	if holder := p.Holder(identity.RoleRunner, name); holder != nil {
		p.remove(tableHolders, holder)
	}
	if token := p.JoinToken(pilot.GetJoinTokenId()); token != nil {
		p.remove(tableJoinTokens, token)
	}
	p.remove(tablePilots, pilot)
	pilot.Ended, pilot.Job, pilot.JoinTokenId = cmd.GetTime(), op.GetJob(), ""
	pool := proto.CloneOf(p.Pool(pilot.GetPool()))
	pool.Ended = append([]*raftlogv1.Pilot{pilot}, pool.Ended[:min(len(pool.Ended), keptPilots-1)]...)
	p.put(tablePools, pool)
	return counted(1)
}

func (p processor) dropBranch(_ *raftlogv1.Command, op *raftlogv1.Branch) *raftlogv1.Answer {
	b := p.Branch(op.GetId())
	if b == nil || p.Workspace(b.GetWorkspace()).GetRestore() != nil {
		return counted(0)
	}
	p.remove(tableBranches, b)
	return counted(1)
}

// refusePilotName refuses a new runner or certificate in a name that no pool is using.
func (p processor) refusePilotName(name string) *raftlogv1.Answer {
	if p.Reclaims() && PilotName.MatchString(name) && p.Pilot(name) == nil {
		return refuse(problem.PermissionDenied, "name", "%q is reserved for pilots, and no pool has this one", name)
	}
	return nil
}

// mayEnterPool refuses a move that would leave a workspace without a way home.
func (p processor) mayEnterPool(w *raftlogv1.Workspace, to string) *raftlogv1.Answer {
	switch homed, pilot := p.Homed(w.GetAgent()), p.Pilot(to); {
	case !p.PoolRunner(to):
	case p.EnforcesProjects() && !p.RunnerAdmits(to, w.GetAgent()):
		return refuse(problem.PermissionDenied, "to", "pool %s is not open to the workspace's project", pilot.GetPool())
	case homed != nil && homed.GetId() != w.GetId():
		return refuse(problem.AlreadyExists, "to", "the agent has another workspace with a storage runner, %s", homed.GetId())
	case pilot != nil && (pilot.GetReason() != "" || w.GetRunner() != w.GetHome()):
		return refuse(problem.RunnerCordoned, "to", "a pilot takes workspaces only from storage runners, and none while it is leaving")
	}
	return nil
}

// keepAt makes the copy that its home keeps the replica of a workspace that leaves for
// a pilot or a visit, so that it has one from the start.
func (p processor) keepAt(cmd *raftlogv1.Command, w *raftlogv1.Workspace, home string) {
	if head := w.GetHead(); w.GetRestore() == nil && !w.GetLost() && (head.GetSeq() > 0 || head.GetEnvironments() != "") {
		p.noteFormerReplica(w, home)
		w.MissingReplica, w.Replica = nil, &raftlogv1.Replica{Runner: home, Epoch: w.GetEpoch(), Seq: head.GetSeq(), Digest: head.GetDigest(),
			Commit: head.GetCommit(), Environments: head.GetEnvironments(), Time: cmd.GetTime()}
	}
}

// setHome follows a change of a workspace's runner.
func (p processor) setHome(w *raftlogv1.Workspace) {
	if p.Runner(w.GetRunner()).GetStorageOnly() {
		w.Home = w.GetRunner()
	}
}
