package pools

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"math"
	"regexp"
	"slices"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/coordinator/internal/access/audit"
	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// provisionerLease is how long a provisioner counts as running after a call.
	provisionerLease = 30 * time.Second
	// joinLife covers a long wait in the scheduler's queue. The token ends with its pilot.
	joinLife = 30 * 24 * time.Hour

	maxPoolName = 40
	maxPilots   = 5000
	maxLabels   = 32
	maxSpec     = 16 << 10
	maxReason   = 64
)

var reasonPattern = regexp.MustCompile(`^[A-Z][A-Z0-9_]{0,63}$`)

// Service implements skerry.v1.PoolService.
type Service struct {
	store        statestore.Store
	fleet        *fleet
	newJoinToken JoinTokens
	updating     task.KeyLock // by pool
}

// JoinTokens returns a runner's join token, which is not stored yet, and its secret.
type JoinTokens func(name string, life time.Duration) (*raftlogv1.JoinToken, string, error)

// Service returns a new handler of the provisioners' calls.
func (m *Manager) Service(tokens JoinTokens) *Service {
	return &Service{store: m.store, fleet: m.fleet, newJoinToken: tokens}
}

// ListPools implements PoolServiceHandler.
func (s *Service) ListPools(context.Context, *connect.Request[skerryv1.ListPoolsRequest]) (*connect.Response[skerryv1.ListPoolsResponse], error) {
	out, view := &skerryv1.ListPoolsResponse{}, s.store.Read()
	out.EnforcesProjects = view.EnforcesProjects()
	for _, pool := range view.Pools() {
		out.Pools = append(out.Pools, s.apiPool(view, pool))
	}
	return connect.NewResponse(out), nil
}

// UpdatePool implements PoolServiceHandler.
func (s *Service) UpdatePool(ctx context.Context, req *connect.Request[skerryv1.UpdatePoolRequest]) (*connect.Response[skerryv1.UpdatePoolResponse], error) {
	spec := req.Msg.GetSpec()
	if err := checkSpec(spec); err != nil {
		return nil, err
	}
	name, provisioner := spec.GetName(), input.Clip(req.Msg.GetProvisioner(), input.MaxDetail)
	unlock, err := s.updating.Lock(ctx, name)
	if err != nil {
		return nil, err
	}
	defer unlock()
	if err := s.checkProvisioner(name, provisioner); err != nil {
		return nil, err
	}
	old := s.store.Read().Pool(name)
	if len(spec.GetProjects()) == 0 && len(state.PoolSpec(old).GetProjects()) > 0 && !req.Msg.GetMayClearProjects() {
		return nil, problem.Invalid("spec.projects", "upgrade the provisioner, or set mayClearProjects", "is empty, which would open pool %s to all projects", name)
	}
	changed := old == nil || !proto.Equal(state.PoolSpec(old), spec)
	if changed {
		encoded, err := proto.Marshal(spec)
		if err == nil {
			err = apply(ctx, s.store, &raftlogv1.Command{Op: &raftlogv1.Command_PutPool{PutPool: &raftlogv1.Pool{Name: name, Spec: encoded}}})
		}
		if err != nil {
			return nil, err
		}
	}
	view := s.store.Read()
	s.fleet.mu.update(func() {
		o := s.fleet.observed(name)
		before, reason := o.provisioner, o.problem.GetReason()
		o.take(view, provisioner, req.Msg)
		changed = changed || o.provisioner != before || o.problem.GetReason() != reason
	})
	if !changed {
		audit.Unchanged(ctx)
	}
	return connect.NewResponse(&skerryv1.UpdatePoolResponse{Pool: s.apiPool(view, view.Pool(name))}), nil
}

func checkSpec(spec *skerryv1.PoolSpec) error {
	switch {
	case !input.NamePattern.MatchString(spec.GetName()) || len(spec.GetName()) > maxPoolName:
		return problem.Invalid("spec.name", "use 1 to 40 of a-z 0-9 . _ -, starting with a letter or digit", "is not a valid name")
	case spec.GetMinPilots() > spec.GetMaxPilots():
		return problem.Invalid("spec.minPilots", "lower it, or raise maxPilots", "is above maxPilots")
	case spec.GetCpus() < 0 || math.IsNaN(spec.GetCpus()) || math.IsInf(spec.GetCpus(), 0):
		return problem.Invalid("spec.cpus", "use a number such as 4, or 0 if it is unknown", "is %v", spec.GetCpus())
	case spec.GetMaxPilots() > maxPilots:
		return problem.Limit("spec.maxPilots", "5000 pilots", "lower it")
	case spec.GetMaxNodes() > skerryv1.MaxNodes:
		return problem.Limit("spec.maxNodes", fmt.Sprint(skerryv1.MaxNodes, " nodes"), "lower it")
	case len(spec.GetLabels()) > maxLabels:
		return problem.Limit("spec.labels", "32 labels", "use fewer")
	case slices.ContainsFunc(spec.GetProjects(), func(p string) bool { return p != skerryv1.AllProjects && !input.NamePattern.MatchString(p) }):
		return problem.Invalid("spec.projects", input.NameRemedy, "has an invalid name")
	case proto.Size(spec) > maxSpec:
		return problem.Limit("spec", "16 KiB", "use fewer or shorter labels, volumes and projects")
	}
	for key, value := range spec.GetLabels() {
		if len(key) > input.MaxLabelText || len(value) > input.MaxLabelText {
			return problem.Limit("spec.labels", "256 bytes per key or value", "shorten them")
		}
	}
	return nil
}

func (s *Service) checkProvisioner(pool, provisioner string) error {
	s.fleet.mu.Lock()
	defer s.fleet.mu.Unlock()
	if o := s.fleet.pools[pool]; o != nil && o.provisioner != provisioner && time.Since(o.seen) < provisionerLease {
		e := problem.New(connect.CodeAlreadyExists, problem.AlreadyExists, "stop that one and wait 30 s, or rename the pool", "pool %q has the provisioner %q", pool, o.provisioner)
		e.Field = "provisioner"
		return e.Retry()
	}
	return nil
}

// take keeps a provisioner's report, for the pilots that the state knows.
func (o *observation) take(view state.Reader, provisioner string, req *skerryv1.UpdatePoolRequest) {
	o.provisioner, o.seen, o.problem = provisioner, time.Now(), nil
	if p := req.GetProblem(); p != nil {
		o.problem = &skerryv1.PoolProblem{Reason: input.Clip(p.GetReason(), maxReason), Message: input.Clip(p.GetMessage(), input.MaxDetail)}
	}
	name, jobs := req.GetSpec().GetName(), map[string]*skerryv1.PilotJob{}
	short := func(text string) string { return input.Clip(text, input.MaxLabelText) }
	for _, p := range slices.Concat(view.PilotsOf(name), view.Pool(name).GetEnded()) {
		if j := cmp.Or(req.GetJobs()[p.GetName()], o.jobs[p.GetName()]); j != nil {
			jobs[p.GetName()] = &skerryv1.PilotJob{Id: short(j.GetId()), State: short(j.GetState()), Reason: input.Clip(j.GetReason(), input.MaxDetail), Node: short(j.GetNode())}
		}
	}
	o.jobs, o.queued = jobs, map[string]bool{}
	for _, p := range view.PilotsOf(name) {
		if jobs[p.GetName()].GetReason() != "" && view.Runner(p.GetName()).GetVersion() == "" {
			o.queued[p.GetName()] = true
		}
	}
}

// DeletePool implements PoolServiceHandler.
func (s *Service) DeletePool(ctx context.Context, req *connect.Request[skerryv1.DeletePoolRequest]) (*connect.Response[skerryv1.DeletePoolResponse], error) {
	if !input.NamePattern.MatchString(req.Msg.GetPool()) {
		return nil, problem.Invalid("pool", input.NameRemedy, "is not a valid name")
	}
	err := apply(ctx, s.store, &raftlogv1.Command{Op: &raftlogv1.Command_DeletePool{DeletePool: &raftlogv1.Pool{Name: req.Msg.GetPool()}}})
	return connect.NewResponse(&skerryv1.DeletePoolResponse{}), err
}

// CreatePilot implements PoolServiceHandler.
func (s *Service) CreatePilot(ctx context.Context, req *connect.Request[skerryv1.CreatePilotRequest]) (*connect.Response[skerryv1.CreatePilotResponse], error) {
	pool := req.Msg.GetPool()
	record := s.store.Read().Pool(pool)
	if record == nil {
		return nil, problem.Missing("pool", "no pool %.64q", pool)
	}
	if most := max(state.PoolSpec(record).GetMaxNodes(), 1); req.Msg.GetNodes() > most {
		return nil, problem.Limit("nodes", fmt.Sprintf("%d, the pool's max_nodes", most), "request fewer, or raise max_nodes")
	}
	var ops []*raftlogv1.CreatePilot
	var out []*skerryv1.CreatePilotResponse
	for range max(req.Msg.GetNodes(), 1) {
		var suffix [5]byte
		_, _ = rand.Read(suffix[:]) // never fails
		name := pilotName(pool, hex.EncodeToString(suffix[:]))
		token, secret, err := s.newJoinToken(name, joinLife)
		if err != nil {
			return nil, err
		}
		ops = append(ops, &raftlogv1.CreatePilot{Pilot: &raftlogv1.Pilot{Name: name, Pool: pool}, Token: token})
		out = append(out, &skerryv1.CreatePilotResponse{Pilot: &skerryv1.Pilot{Name: name, State: skerryv1.PilotPending}, JoinToken: secret})
	}
	ops[0].Others, out[0].Others = ops[1:], out[1:]
	if err := apply(ctx, s.store, &raftlogv1.Command{Op: &raftlogv1.Command_CreatePilot{CreatePilot: ops[0]}}); err != nil {
		return nil, err
	}
	first := s.store.Read().Pilot(out[0].Pilot.Name)
	for _, res := range out {
		res.Pilot.Created, res.Pilot.Group = first.GetCreated(), first.GetGroup()
	}
	return connect.NewResponse(out[0]), nil
}

// EndPilot implements PoolServiceHandler. A pilot that has ended is no error.
func (s *Service) EndPilot(ctx context.Context, req *connect.Request[skerryv1.EndPilotRequest]) (*connect.Response[skerryv1.EndPilotResponse], error) {
	op := &raftlogv1.Pilot{Name: req.Msg.GetPilot(), Reason: cmp.Or(req.Msg.GetReason().GetReason(), "CANCELLED"),
		Message: input.Clip(req.Msg.GetReason().GetMessage(), input.MaxDetail), Gone: req.Msg.GetGone()}
	switch known := s.store.Read().Pilot(op.GetName()); {
	case !state.PilotName.MatchString(op.GetName()):
		return nil, problem.Missing("pilot", "no pilot %.64q", op.GetName())
	case !reasonPattern.MatchString(op.GetReason()):
		return nil, problem.Invalid("reason.reason", "use up to 64 of A-Z 0-9 _, such as IDLE", "is not a valid reason")
	case known == nil || known.GetReason() != "" && (known.GetGone() || !op.GetGone()):
		if l := s.fleet.links.Get(op.GetName()); l != nil && op.GetReason() == skerryv1.PilotShutdown {
			// The record keeps its first reason, but the pilot must not wait for its work any longer.
			ctx, cancel := context.WithTimeout(ctx, links.AskTimeout)
			defer cancel()
			_, _ = l.Pilot.PollPilot(ctx, connect.NewRequest(&skerryv1.PollPilotRequest{Leave: endOf(op)})) // the caller repeats it
		} else {
			audit.Unchanged(ctx)
		}
		return connect.NewResponse(&skerryv1.EndPilotResponse{}), nil
	}
	return connect.NewResponse(&skerryv1.EndPilotResponse{}), apply(ctx, s.store, &raftlogv1.Command{Op: &raftlogv1.Command_EndPilot{EndPilot: op}})
}

// rootMode returns "" unless the pilot is connected and can run instances.
func (f *fleet) rootMode(pilot string) string {
	link := f.links.Get(pilot)
	if link == nil {
		return ""
	}
	if summary := link.Census.Report().GetSummary(); summary.GetProblem() == "" {
		return summary.GetRootMode()
	}
	return ""
}

func (s *Service) apiPool(view state.Reader, pool *raftlogv1.Pool) *skerryv1.Pool {
	s.fleet.mu.Lock()
	defer s.fleet.mu.Unlock()
	o := s.fleet.observed(pool.GetName())
	out := &skerryv1.Pool{Spec: state.PoolSpec(pool), Waiting: uint32(o.waiting), Demand: uint32(o.demand), GangDemand: o.gangDemand,
		Problem: o.obstacle(view), ProvisionerSeen: stamp(o.seen)}
	for _, p := range byAge(view.PilotsOf(pool.GetName())) {
		name := p.GetName()
		known := cmp.Or(s.fleet.pilots[name], &pilot{})
		out.Pilots = append(out.Pilots, &skerryv1.Pilot{Name: name, State: s.fleet.stateOf(view, p), Job: o.job(view, name), Created: p.GetCreated(), Group: p.GetGroup(),
			Expires: known.allocation.GetExpires(), IdleSince: stamp(known.idleSince), End: known.end(p), RootMode: s.fleet.rootMode(name), Workspaces: uint32(len(view.WorkspacesOfRunner(name)))})
	}
	for _, p := range pool.GetEnded() {
		job := o.jobs[p.GetName()]
		if job == nil && len(p.GetJob()) > 0 {
			job = &skerryv1.PilotJob{}
			_ = proto.Unmarshal(p.GetJob(), job) // the leader encoded it
		}
		out.Ended = append(out.Ended, &skerryv1.Pilot{Name: p.GetName(), State: skerryv1.PilotEnded, Job: job, Created: p.GetCreated(), End: endOf(p), Ended: p.GetEnded(), Group: p.GetGroup()})
	}
	return out
}

func stamp(t time.Time) *timestamppb.Timestamp {
	if t.IsZero() {
		return nil
	}
	return timestamppb.New(t)
}
