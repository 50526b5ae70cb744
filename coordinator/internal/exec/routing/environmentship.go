package routing

import (
	"context"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// ShipEnvironment implements EnvironmentServiceHandler: the source says what the
// caller may have of it, and the target gets the right to read that and no more.
func (s *EnvironmentService) ShipEnvironment(ctx context.Context, req *connect.Request[skerryv1.ShipEnvironmentRequest]) (*connect.Response[skerryv1.ShipEnvironmentResponse], error) {
	m := req.Msg
	var err error
	if m.GetRunner() != "" {
		if err := s.Launcher.Prepare(ctx, m.GetRunner()); err != nil {
			return nil, err
		}
		if err := s.Router.recallFrom(ctx, m.GetRunner()); err != nil {
			return nil, err
		}
	}
	if m.EnvironmentId, err = s.Router.environments().environmentID(ctx, "environmentId", m.GetEnvironmentId()); err != nil {
		return nil, err
	}
	source, err := s.Router.environments().locate(ctx, ids.Environment, "environmentId", m.GetEnvironmentId())
	if err != nil {
		return nil, err
	}
	from := source.Workspace.GetRunner()
	switch m.GetRunner() {
	case "":
		return nil, problem.Invalid("runner", "name the runner to ship it to", "is empty")
	case from, source.selectedBy(auth.Caller(ctx).Subject, source.Target):
		return nil, problem.Invalid("runner", "name another runner; to copy it on the same runner, create an environment with this one as its base", "the environment is on runner %q already", m.GetRunner())
	}
	offer, err := Forward(ctx, source.Target, &skerryv1.OfferEnvironmentRequest{EnvironmentId: m.GetEnvironmentId(), RevisionId: m.GetRevisionId()}, source.Link.Transfers.OfferEnvironment, Reads)
	if err != nil {
		return nil, err
	}
	target, err := s.Router.routeRunner(ctx, Request{runner: m.GetRunner(), field: "runner"})
	if err != nil {
		return nil, err
	}
	token, err := s.Grants.SignGrant(offer.Msg.GetTree(), from, target.Link.Name)
	if err != nil {
		return nil, err
	}
	adopt := &skerryv1.AdoptEnvironmentRequest{Record: offer.Msg.GetRecord(), Source: &skerryv1.PullSource{Runner: from, Peer: offer.Msg.GetPeer(), Grant: token},
		Name: m.GetName(), IdempotencyKey: m.GetIdempotencyKey(), WaitMs: m.WaitMs}
	res, err := begun(ctx, s.Router, target, m.GetIdempotencyKey(), adopt, target.Link.Transfers.AdoptEnvironment)
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(&skerryv1.ShipEnvironmentResponse{Environment: res.Msg.GetEnvironment(), Revision: res.Msg.GetRevision()}), nil
}
