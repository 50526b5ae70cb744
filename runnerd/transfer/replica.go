package transfer

import (
	"context"
	"errors"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/sys/unix"

	"skerry.internal/cas"
	"skerry.internal/cas/peer"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/files/bundle"
	"skerry.internal/runnerd/workspace"
)

func replicaPin(id string) string { return "replica:" + id }

// Offer checks that this runner has the tree that a replica, or a workspace
// that moves, is to be made of, and tells where it is read.
func (m *Manager) Offer(ctx context.Context, req *skerryv1.OfferReplicaRequest) (*skerryv1.OfferReplicaResponse, error) {
	tree, err := cas.ParseDigest(req.GetTree())
	if err != nil {
		return nil, problem.Invalid("tree", "send a digest", "is not a digest")
	}
	missing := problem.Missing("tree", "this runner does not keep that tree for the workspace")
	if req.GetReplica() {
		kept, err := m.keepsReplica(ctx, req.GetWorkspace(), tree)
		if err == nil && !kept {
			err = missing
		}
		return &skerryv1.OfferReplicaResponse{Peer: m.Address()}, err
	}
	w, err := m.workspaces.Get(ctx, req.GetWorkspace(), req.GetAgent(), req.GetEpoch())
	if err != nil {
		return nil, err
	}
	if _, err := w.View(ctx, req.GetTree()); err != nil {
		return nil, err
	}
	return &skerryv1.OfferReplicaResponse{Peer: m.Address()}, nil
}

// keepsReplica reports whether the tree is the replica, or became part of the
// workspace itself here: one that is assigned anew while this runner restores it
// goes on from what this runner has.
func (m *Manager) keepsReplica(ctx context.Context, id string, tree cas.Digest) (bool, error) {
	kept, err := m.store.PinnedTree(ctx, replicaPin(id))
	if err == nil && kept == tree {
		return true, nil
	}
	if err != nil && !errors.Is(err, cas.ErrNotFound) {
		return false, err
	}
	w := m.workspaces.Open(id)
	if w == nil || tree.IsZero() {
		return false, nil
	}
	_, err = w.View(ctx, tree.String())
	return err == nil, nil
}

// PullReplica brings a tree, or a bundle with it, here and keeps it in the place of
// the one before.
func (m *Manager) PullReplica(ctx context.Context, req *skerryv1.PullReplicaRequest) (*skerryv1.PullReplicaResponse, error) {
	if req.GetAhead() {
		return m.pullAhead(ctx, req)
	}
	leave, err := m.replicas.enter(ctx, req)
	if err != nil {
		return nil, err
	}
	defer leave()
	id := req.GetWorkspace()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var report func(peer.Progress)
	if req.GetHome() && m.cfg.HomeRoom != nil {
		report = func(p peer.Progress) {
			if p.KnownBytes <= p.Bytes { // a complete copy is kept
				return
			}
			if err := m.cfg.HomeRoom(ctx, p.KnownBytes, p.KnownBytes-p.Bytes); err != nil {
				stop(err)
			}
		}
	}
	var out *skerryv1.PullReplicaResponse
	if req.GetBundle() == "" {
		out, err = m.pinReplica(ctx, replicaPin(id), req.GetTree(), req.GetSource(), report)
	} else if out, err = m.pinReplica(ctx, bundle.Pin(id), req.GetBundle(), req.GetSource(), report); err == nil && req.GetTree() != "" {
		_, err = m.pinReplica(ctx, replicaPin(id), req.GetTree(), nil, nil)
	}
	if err != nil && ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	return out, err
}

// pullAhead stores a bundle's objects without a pin, so that the pull of a later handover finds them.
func (m *Manager) pullAhead(ctx context.Context, req *skerryv1.PullReplicaRequest) (*skerryv1.PullReplicaResponse, error) {
	tree, err := cas.ParseDigest(req.GetBundle())
	if err != nil {
		return nil, problem.Invalid("bundle", "send a digest", "is not a digest")
	}
	route, n, err := m.fetch(ctx, m.pulls, tree, req.GetSource(), peer.PullOptions{MaxDepth: bundle.MaxDepth})
	return &skerryv1.PullReplicaResponse{Bytes: uint64(n), Route: route}, err
}

// pinReplica pins a tree of the source, which may be this runner.
func (m *Manager) pinReplica(ctx context.Context, pin, digest string, source *skerryv1.PullSource, report func(peer.Progress)) (*skerryv1.PullReplicaResponse, error) {
	tree, err := cas.ParseDigest(digest)
	if err != nil || tree.IsZero() {
		return nil, problem.Invalid("tree", "send a digest", "is not a digest")
	}
	if kept, err := m.store.PinnedTree(ctx, pin); err == nil && kept == tree && m.store.Sound() {
		return &skerryv1.PullReplicaResponse{}, nil
	}
	if from := source.GetRunner(); from == "" || from == m.cfg.Name {
		return &skerryv1.PullReplicaResponse{}, m.store.Pin(ctx, pin, tree)
	}
	route, n, err := m.fetch(ctx, m.pulls, tree, source, peer.PullOptions{Pin: pin, MaxDepth: bundle.MaxDepth, Report: report})
	if err != nil {
		return nil, err
	}
	return &skerryv1.PullReplicaResponse{Bytes: uint64(n), Route: route}, nil
}

// PullPinned brings a tree here and keeps it under a pin.
func (m *Manager) PullPinned(ctx context.Context, pin string, tree cas.Digest, source *skerryv1.PullSource) (route string, bytes int64, err error) {
	return m.fetch(ctx, m.pulls, tree, source, peer.PullOptions{Pin: pin})
}

// leaseCollections is how many collections a leased tree outlives: builds take
// hours at most, and each commits it to a head of its own.
const leaseCollections = 1000

// PullLeased brings a tree here and keeps it under a lease, which the caller ends.
func (m *Manager) PullLeased(ctx context.Context, lease string, tree cas.Digest, source *skerryv1.PullSource) (route string, bytes int64, err error) {
	return m.fetch(ctx, m.pulls, tree, source, peer.PullOptions{Lease: lease, Collections: leaseCollections})
}

// copyCollections is how many collections a copy's tree outlives that a crash
// leaves behind; a call that makes one lasts for less than that.
const copyCollections = 20

// Bring has a tree here and keeps it under a lease, which the caller ends: for a
// call that waits, from this store or from another runner's.
func (m *Manager) Bring(ctx context.Context, lease string, tree cas.Digest, source *skerryv1.PullSource) error {
	if from := source.GetRunner(); from == "" || from == m.cfg.Name {
		return m.store.Lease(ctx, lease, tree, copyCollections)
	}
	_, _, err := m.fetch(ctx, m.copies, tree, source, peer.PullOptions{Lease: lease, Collections: copyCollections})
	return err
}

// Borrow is Bring without the durable lease: the tree is kept until release, or until the process ends.
func (m *Manager) Borrow(ctx context.Context, tree cas.Digest, source *skerryv1.PullSource) (route string, release func(), err error) {
	session, err := m.store.NewSession(ctx)
	if err != nil {
		return "", nil, err
	}
	if from := source.GetRunner(); from == "" || from == m.cfg.Name {
		return "", session.End, nil
	}
	route, _, err = m.fetch(ctx, m.copies, tree, source, peer.PullOptions{})
	if err != nil {
		session.End()
		return "", nil, err
	}
	return route, session.End, nil
}

// OfferObjects is peer.Server.OfferObjects.
func (m *Manager) OfferObjects(ctx context.Context, wanted []cas.Ref) (cas.Digest, []cas.Ref, error) {
	return m.server.OfferObjects(ctx, wanted)
}

// PullObjects stores objects that another runner has offered. It waits for no slot,
// because the pulls that hold them may need these objects.
func (m *Manager) PullObjects(ctx context.Context, offered []cas.Ref, source *skerryv1.PullSource) error {
	_, _, err := m.pullWith(ctx, func() *skerryv1.PullSource { return source }, peer.PullOptions{}, func(from peer.Source, o peer.PullOptions) (peer.Result, error) {
		return peer.PullObjects(ctx, m.store, from, offered, o)
	})
	return pullProblem(err)
}

// fetch brings a tree here that no transfer waits for, when one of slots is free.
func (m *Manager) fetch(ctx context.Context, slots chan struct{}, tree cas.Digest, source *skerryv1.PullSource, keep peer.PullOptions) (route string, bytes int64, err error) {
	m.mu.Lock()
	if m.closed {
		m.mu.Unlock()
		return "", 0, shuttingDown()
	}
	m.wg.Add(1)
	m.mu.Unlock()
	defer m.wg.Done()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(m.ctx, cancel)()
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
	case <-ctx.Done():
		return "", 0, ctx.Err()
	}
	route, bytes, err = m.pull(ctx, tree, func() *skerryv1.PullSource { return source }, keep)
	if err != nil {
		return "", 0, pullProblem(err)
	}
	return route, bytes, nil
}

func pullProblem(err error) error {
	var typed *problem.Error
	if err == nil || errors.As(err, &typed) || errors.Is(err, context.Canceled) || errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) {
		return err
	}
	p := transferProblem(err)
	e := problem.New(connect.CodeUnavailable, p.GetReason(), "repeat the call", "%s", p.GetMessage()).Because(err)
	e.Retryable = !final(err)
	return e
}

// DropReplica lets go of a replica.
func (m *Manager) DropReplica(ctx context.Context, id string) error {
	for _, pin := range []string{replicaPin(id), bundle.Pin(id)} {
		if err := m.store.Unpin(ctx, pin); err != nil && !errors.Is(err, cas.ErrNotFound) {
			return err
		}
	}
	m.replicas.forget(id)
	return nil
}

// Adopt makes a workspace that was assigned to this runner what the replica
// has, and goes on with its history. Adopting again gives it as it is.
func (m *Manager) Adopt(ctx context.Context, req *skerryv1.AdoptWorkspaceRequest) (*workspace.Workspace, error) {
	w, _, err := m.AdoptArrived(ctx, req, workspace.Arrival{})
	return w, err
}

// AdoptArrived is Adopt for a handover. It also returns the result of Workspace.AdoptArrived.
func (m *Manager) AdoptArrived(ctx context.Context, req *skerryv1.AdoptWorkspaceRequest, arrival workspace.Arrival) (*workspace.Workspace, string, error) {
	from := cas.Commit{Seq: req.GetSeq()}
	var bad [2]error
	if req.GetTree() != "" {
		from.Tree, bad[0] = cas.ParseDigest(req.GetTree())
		from.Digest, bad[1] = cas.ParseDigest(req.GetCommit())
	}
	if err := errors.Join(bad[:]...); err != nil {
		return nil, "", problem.Invalid("tree", "call through a coordinator", "tree or commit is not a digest")
	}
	if !from.Tree.IsZero() && req.GetSource().GetRunner() != "" && req.GetSource().GetRunner() != m.cfg.Name {
		if _, err := m.PullReplica(ctx, &skerryv1.PullReplicaRequest{Workspace: req.GetWorkspace(), Tree: req.GetTree(), Source: req.GetSource()}); err != nil {
			return nil, "", err
		}
	}
	w, err := m.workspaces.Get(ctx, req.GetWorkspace(), req.GetAgent(), req.GetEpoch())
	if err != nil {
		return nil, "", err
	}
	ticket, err := w.Requeue()
	if err != nil {
		return nil, "", err
	}
	defer ticket.Release()
	if err := ticket.Wait(ctx); err != nil {
		return nil, "", err
	}
	lacks, err := w.AdoptArrived(context.WithoutCancel(ctx), from, arrival)
	if err != nil {
		return nil, "", err
	}
	return w, lacks, m.DropReplica(ctx, req.GetWorkspace()) // the head keeps it now
}

// Wait is how long RunTransfer may be asked to wait.
const Wait = 30 * time.Second

// ForgetServed lets garbage collection remove what other runners have finished pulling.
func (m *Manager) ForgetServed() { m.server.ForgetIdle() }
