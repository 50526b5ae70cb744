package routing

import (
	"context"

	"skerry.internal/proto/ids"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Lender lets a runner read a revision that stays on another, such as one of a shared environment.
type Lender struct {
	Router *Router
	Grants grants
}

// Lend returns the caller's revision for a recipe that the runner of to makes.
func (l Lender) Lend(ctx context.Context, to Target, use *skerryv1.EnvironmentUse) (*skerryv1.LentRevision, error) {
	source, err := l.Router.environments().routeByID(ctx, ids.Revision, "revisionId", use.GetRevisionId())
	if err != nil {
		return nil, err
	}
	e, err := l.Router.environments().usableAt(ctx, source.Link.Name, ids.Environment, use.GetEnvironmentId())
	if err != nil {
		return nil, err
	}
	if e != nil && !e.GetShared() && e.GetAgent() != source.Workspace.GetAgent() { // a runner offers a revision only to its owner
		source.Workspace = &raftlogv1.Workspace{Agent: e.GetAgent(), Runner: source.Link.Name}
	}
	req := &skerryv1.OfferEnvironmentRequest{EnvironmentId: use.GetEnvironmentId(), RevisionId: use.GetRevisionId(), ForRecipe: true}
	offer, err := Forward(ctx, source, req, source.Link.Transfers.OfferEnvironment, Reads)
	if err != nil {
		return nil, err
	}
	grant, err := l.Grants.SignGrant(offer.Msg.GetTree(), source.Link.Name, to.Link.Name)
	if err != nil {
		return nil, err
	}
	return &skerryv1.LentRevision{Record: offer.Msg.GetRecord(), Source: &skerryv1.PullSource{Runner: source.Link.Name, Peer: offer.Msg.GetPeer(), Grant: grant}}, nil
}
