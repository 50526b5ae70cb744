package replication

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"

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
	// Heads that are replicated at once; a runner takes two at a time.
	replicasAtOnce = 16
	// Heads of a policy that are looked at in one round.
	replicaScan = 1024
)

// Replicator copies committed heads to other runners.
type Replicator struct {
	Store    statestore.Store
	Links    links.Directory
	Grants   grants
	Placer   placer
	Logger   *slog.Logger
	Metrics  Metrics
	Policy   string
	Interval time.Duration
	Damage   *links.Damage
	accepted sync.Map // *acceptedLoss by workspace
}

// Replicate is a leader's task.
func (s *Replicator) Replicate(ctx context.Context) {
	pool := &task.Pool{Size: replicasAtOnce, Retry: links.ReplicaRetry}
	defer pool.Wait()
	defer s.Metrics.Replicas(0, 0) // the next leader reports them
	after := map[string]string{}   // where the next round continues, by policy
	task.Every(ctx, time.Second, func() { s.round(ctx, pool, after, s.Store.Now()) })
}

// round begins what is due.
func (s *Replicator) round(ctx context.Context, pool *task.Pool, after map[string]string, now time.Time) {
	view := s.Store.Read()
	behind, oldest := s.damagedReplicas(view), time.Duration(0)
	for _, policy := range []string{"", skerryv1.ReplicateOnCommit, skerryv1.ReplicateInterval} {
		if policy == "" && s.Policy == skerryv1.ReplicateNone {
			continue
		}
		list := view.Unreplicated(policy, after[policy], replicaScan)
		after[policy] = ""
		if len(list) == replicaScan {
			after[policy] = list[len(list)-1].GetId()
		}
		for _, ws := range list {
			behind++
			if t := ws.GetReplica().GetTime(); t != nil {
				oldest = max(oldest, now.Sub(t.AsTime()))
			}
			if !s.due(ws, now) {
				continue
			}
			if _, full := pool.Go(ws.GetId(), func() error { return s.attempt(ctx, ws) }); full {
				after[policy] = "" // full: from the first again
			}
		}
	}
	s.Metrics.Replicas(behind, oldest)
}

func (s *Replicator) due(ws *raftlogv1.Workspace, now time.Time) bool {
	policy, interval := s.PolicyOf(ws)
	since := ws.GetReplica().GetTime()
	switch {
	case policy == skerryv1.ReplicateNone:
		return false
	case policy == skerryv1.ReplicateInterval && since != nil && recent(now, since.AsTime(), interval):
		return false
	}
	return s.Links.Get(ws.GetRunner()) != nil
}

func (s *Replicator) attempt(ctx context.Context, ws *raftlogv1.Workspace) error {
	err := s.replicateTo(ctx, ws, "", true)
	if ctx.Err() == nil {
		s.Metrics.Replicated(err)
	}
	if err != nil && ctx.Err() == nil {
		s.Logger.InfoContext(ctx, "head not replicated", "workspace", ws.GetId(), "error", err)
	}
	return err
}

// Metrics records the progress of replication.
type Metrics interface {
	Replicas(behind int, oldest time.Duration)
	Replicated(err error)
	DamagedRunners(n int)
}

// recent: less than d ago. What a clock that was ahead calls the future is not:
// it would last until then.
func recent(now, at time.Time, d time.Duration) bool {
	return now.Sub(at) < d && at.Sub(now) < d
}

// PolicyOf is how a workspace is replicated.
func (s *Replicator) PolicyOf(ws *raftlogv1.Workspace) (policy string, interval time.Duration) {
	if policy = state.ReplicationPolicy(ws); policy == "" {
		return s.Policy, s.Interval
	}
	return policy, time.Duration(ws.GetReplicationIntervalS()) * time.Second
}

// replicateTo copies the head of a workspace to a runner, "" for the one that
// should have it, and records that. With whole, history and environments are copied
// too, if both runners support it.
func (s *Replicator) replicateTo(ctx context.Context, ws *raftlogv1.Workspace, to string, whole bool) error {
	ctx, cancel := context.WithTimeout(ctx, links.ReplicaTimeout)
	defer cancel()
	if to == "" {
		to = s.replicaRunner(ws)
	}
	source, target := s.Links.Get(ws.GetRunner()), s.Links.Get(to)
	if source == nil || target == nil {
		return problem.New(connect.CodeUnavailable, problem.NoRunner, "start another runner", "no runner is up to take a replica").Retry()
	}
	head := ws.GetHead()
	offered, from, err := s.offer(ctx, source, to, &skerryv1.OfferReplicaRequest{Workspace: ws.GetId(), Agent: ws.GetAgent(), Epoch: ws.GetEpoch(),
		Tree: head.GetDigest(), Commit: head.GetCommit(), Bundle: whole && movesBundles(s.Store.Read(), source, target)})
	if err != nil {
		return err
	}
	if _, err := target.Transfers.PullReplica(ctx, connect.NewRequest(&skerryv1.PullReplicaRequest{Workspace: ws.GetId(), Tree: head.GetDigest(), Source: from,
		Epoch: ws.GetEpoch(), Seq: head.GetSeq(), Bundle: offered.GetBundle(), Home: to == ws.GetVisitHome()})); err != nil {
		return fmt.Errorf("pull replica to %s: %w", to, err)
	}
	replica := &raftlogv1.Replica{Runner: to, Epoch: ws.GetEpoch(), Seq: head.GetSeq(), Digest: head.GetDigest(), Commit: head.GetCommit(),
		Environments: input.Clip(offered.GetEnvironmentsDigest(), input.MaxDigest)}
	answer, err := s.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_SetReplica{SetReplica: &raftlogv1.SetReplica{Workspace: ws.GetId(), Replica: replica}}})
	if err != nil {
		if s.Store.Read().Workspace(ws.GetId()) == nil { // deleted during the copy
			s.dropReplica(ctx, ws.GetId(), to, "")
		}
		return err
	}
	if old := ws.GetReplica().GetRunner(); superseded(answer.GetWorkspace(), old, replica) {
		s.dropReplica(ctx, ws.GetId(), old, to)
	}
	if whole && offered.GetBundle() == "" && head.GetEnvironments() != "" {
		return fmt.Errorf("environments not copied: runner %s needs an upgrade", to)
	}
	return nil
}

// superseded reports whether a recorded replica leaves the one that old has
// without use. One that was not recorded, since the workspace moved meanwhile,
// does not: the old one may be what it is being restored from.
func superseded(now *raftlogv1.Workspace, old string, replica *raftlogv1.Replica) bool {
	at := now.GetReplica()
	return old != "" && now.GetRestore().GetRunner() != old && now.GetRunner() != old &&
		at.GetRunner() == replica.GetRunner() && at.GetEpoch() == replica.GetEpoch()
}

// offer asks a runner whether it has a tree, and allows another to read it.
func (s *Replicator) offer(ctx context.Context, source *links.Link, to string, req *skerryv1.OfferReplicaRequest) (*skerryv1.OfferReplicaResponse, *skerryv1.PullSource, error) {
	res, err := source.Transfers.OfferReplica(ctx, connect.NewRequest(req))
	if err != nil {
		return nil, nil, &stepError{source.Name, err}
	}
	if res.Msg.GetStoreDamaged() { // a shortened history must not replace the copy that can repair it
		s.refreshDamage(ctx, source)
		if d := s.handoverDamage(source.Name, req.GetWorkspace()); d != nil && !d.Final() {
			return nil, nil, damagedSource(problem.StoreFailed, req.GetWorkspace(), "", d)
		}
	}
	token, err := s.Grants.SignGrant(cmp.Or(res.Msg.GetBundle(), req.GetTree()), source.Name, to)
	return res.Msg, &skerryv1.PullSource{Runner: source.Name, Peer: res.Msg.GetPeer(), Grant: token}, err
}

// dropReplica lets the runner that had the replica before forget it.
func (s *Replicator) dropReplica(ctx context.Context, workspace, old, now string) {
	l := s.Links.Get(old)
	if old == "" || old == now || l == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, links.AskTimeout)
	defer cancel()
	if _, err := l.Transfers.DropReplica(ctx, connect.NewRequest(&skerryv1.DropReplicaRequest{Workspace: workspace})); err != nil {
		s.Logger.WarnContext(ctx, "old replica is kept", "workspace", workspace, "runner", old, "error", err)
	}
}

// replicaRunner chooses who gets the replica: the runner that was asked for, the
// one that has the last one, else the least busy one that could also take the
// workspace over. "": none is up.
func (s *Replicator) replicaRunner(ws *raftlogv1.Workspace) string {
	if state.OnPilot(ws) && s.Store.Read().Runner(ws.GetHome()) != nil {
		return ws.GetHome()
	}
	if ws.GetVisitHome() != "" {
		return ws.GetVisitHome()
	}
	if want := ws.GetReplicationTarget(); want != "" && want != ws.GetRunner() {
		return want
	}
	if has := ws.GetReplica().GetRunner(); has != "" && has != ws.GetRunner() && s.Links.Get(has) != nil {
		return has
	}
	view := s.Store.Read()
	for _, had := range slices.Backward(ws.GetFormerReplicas()) { // a visit replaces the replica with its home
		if ws.GetReplica() == nil && s.mayTake(view, ws, had) {
			return had
		}
	}
	if name := s.Placer.Choose(ws, func(runner string) bool { return s.mayTake(view, ws, runner) }); name != "" {
		return name
	}
	return s.Placer.Choose(ws, func(runner string) bool { return runner != ws.GetRunner() })
}

// replicationOf shows how a workspace is replicated.
func (s *Replicator) replicationOf(ws *raftlogv1.Workspace) *skerryv1.Replication {
	policy, interval := s.PolicyOf(ws)
	r := ws.GetReplica()
	out := &skerryv1.Replication{Policy: policy, Target: ws.GetReplicationTarget(), Runner: r.GetRunner(), Digest: r.GetDigest(), Seq: r.GetSeq(), Time: r.GetTime(),
		EnvironmentsDigest: r.GetEnvironments()}
	if out.Damage = s.replicaDamage(ws).String(); out.Damage != "" {
		out.Digest, out.Seq, out.EnvironmentsDigest = "", 0, ""
	}
	if policy == skerryv1.ReplicateInterval {
		out.IntervalS = uint32(interval / time.Second)
	}
	return out
}
