package images

import (
	"context"
	"slices"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Snapshot is a prepared SnapshotInstance.
type Snapshot struct {
	// To is the runner that gets the image and its name.
	To routing.Target

	req *skerryv1.SnapshotInstanceRequest
	// joined is the image that To already has, or nil.
	joined *skerryv1.Image
}

// PrepareSnapshot decides which runner keeps the snapshot of an instance on from.
//
// If the instance's image is incomplete, only the new layer is sent to a runner that has the rest. The snapshot
// exists only there, and is whole from the start (I5, I11). The instance's runner borrows it like any other image.
// If no runner takes it, the instance's runner completes the image and keeps the snapshot.
func (s *Supplier) PrepareSnapshot(ctx context.Context, from routing.Target, req *skerryv1.SnapshotInstanceRequest) (Snapshot, error) {
	if !from.Link.JoinsLayers() || !s.Loans.borrows(from.Link.Name) {
		return Snapshot{To: from, req: req}, nil
	}
	export := &skerryv1.ExportInstanceRequest{InstanceId: req.GetInstanceId(), Snapshot: &skerryv1.PartialSnapshot{Config: req.GetConfig()}}
	partial, err := routing.Forward(ctx, from, export, from.Link.InstanceMoves.ExportInstance, routing.Reads)
	if err != nil {
		return Snapshot{}, err
	}
	for _, runner := range s.joiners(ctx, from, partial.Msg.GetFiles().GetImage().GetParent()) {
		to, image, err := s.join(ctx, from, runner, partial.Msg)
		if err == nil {
			return Snapshot{To: to, req: req, joined: image}, nil
		}
		s.copier.logger.InfoContext(ctx, "a runner did not take a snapshot's new layer", "from", from.Link.Name, "to", runner, "error", err)
	}
	return Snapshot{To: from, req: req}, nil
}

// Finish returns when To has the image with its name.
func (p Snapshot) Finish(ctx context.Context) (*skerryv1.Image, error) {
	if p.joined == nil {
		res, err := routing.Forward(ctx, p.To, p.req, p.To.Link.Instances.SnapshotInstance, routing.Unrepeatable)
		if err != nil {
			return nil, err
		}
		return res.Msg.GetImage(), nil
	}
	if p.req.GetName() == "" {
		return p.joined, nil
	}
	res, err := routing.Forward(ctx, p.To, &skerryv1.TagImageRequest{Image: p.joined.GetId(), Name: p.req.GetName()}, p.To.Link.Images.TagImage, routing.Repeatable)
	if err != nil {
		return nil, err
	}
	return res.Msg.GetImage(), nil
}

// joiners returns the best runners that have all of a base image, will stay, and may keep the caller's files.
func (s *Supplier) joiners(ctx context.Context, from routing.Target, base string) []string {
	if base == "" {
		return nil
	}
	view, agent := s.store.Read(), from.Workspace.GetAgent()
	runners := s.Loans.lendersOf(from.Link.Name, base) // they may keep a deleted image
	at := s.index.Locate(agent, base, Responses{}, routing.StorageOf(view, agent))
	for runner := range at.Holders {
		if at.hasWhole(runner) && !slices.Contains(runners, runner) {
			runners = append(runners, runner)
		}
	}
	runners = slices.DeleteFunc(runners, func(runner string) bool {
		l := s.index.links.Get(runner)
		stays := l != nil && !l.IsPilot && !leaving(view, l)
		allowed := auth.Caller(ctx).Allows(runner) && view.RunnerAdmits(runner, agent)
		return !stays || !allowed || !l.JoinsLayers()
	})
	return preferred(view, runners)[:min(len(runners), maxSources)]
}

func (s *Supplier) join(ctx context.Context, from routing.Target, runner string, partial *skerryv1.ExportInstanceResponse) (routing.Target, *skerryv1.Image, error) {
	agent, files := from.Workspace.GetAgent(), partial.GetFiles()
	to, err := s.finder.Router.Reach(agent, runner, "")
	if err != nil {
		return to, nil, err
	}
	grant, err := s.copier.grants.SignGrant(files.GetTree(), from.Link.Name, runner)
	if err != nil {
		return to, nil, err
	}
	res, err := routing.Forward(ctx, to, &skerryv1.CopyImageRequest{Agent: agent, Id: files.GetImage().GetId(), Tree: files.GetTree(),
		Source: &skerryv1.PullSource{Runner: from.Link.Name, Peer: partial.GetPeer(), Grant: grant}, Requested: to.Link.LimitsCopies()},
		to.Link.ImageCopies.CopyImage, routing.Reads)
	if err != nil {
		return to, nil, err
	}
	return to, res.Msg.GetImage(), nil
}

// borrows reports whether a runner loads any image on demand.
func (s *Loans) borrows(runner string) bool {
	for n := range s.locked() {
		if n.borrower == runner {
			return true
		}
	}
	return false
}

func (s *Loans) lendersOf(borrower, id string) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := s.byImage[id][borrower]; n != nil {
		return slices.Clone(n.lenders)
	}
	return nil
}

// storageJoins reports whether a pilot can hand its instances over without an image, because their storage runners have it.
func (s *Loans) storageJoins(view state.Reader, pilot *links.Link, id string, owners []string) bool {
	if !pilot.IsPilot || !pilot.JoinsLayers() {
		return false
	}
	for _, a := range pilot.Census.Report().GetAgents() {
		storage := s.index.links.Get(routing.StorageOf(view, a.GetAgent()))
		if storage == nil || !storage.JoinsLayers() {
			return false
		}
		has := func(owner string) bool {
			return s.index.Locate(owner, id, Responses{}, storage.Name).hasWhole(storage.Name)
		}
		if !slices.ContainsFunc(owners, has) {
			return false
		}
	}
	return true
}
