package rpc

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/envmgr"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/files/recipe"
)

// maxShipment bounds the record of a shipped revision.
const maxShipment = 8 << 20

// ShipEnvironment implements EnvironmentService: only a coordinator knows of two
// runners.
func (environmentCalls) ShipEnvironment(context.Context, *connect.Request[skerryv1.ShipEnvironmentRequest]) (*connect.Response[skerryv1.ShipEnvironmentResponse], error) {
	return nil, problem.New(connect.CodeUnimplemented, problem.Unsupported, "call a coordinator", "only a coordinator can ship an environment")
}

// mayShip checks the caller itself, because the service's other calls name no agent.
func (s transfers) mayShip(h http.Header) error {
	if err := requireAgent(h); err != nil {
		return err
	}
	if s.envCalls.environments == nil {
		return problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "use another runner, or ask the runner's admin (environments.enabled)", "this runner keeps no environments")
	}
	return nil
}

// OfferEnvironment implements TransferControlService.
func (s transfers) OfferEnvironment(ctx context.Context, req *connect.Request[skerryv1.OfferEnvironmentRequest]) (*connect.Response[skerryv1.OfferEnvironmentResponse], error) {
	c, err := callerOf(req.Header()), s.mayShip(req.Header())
	if err != nil {
		return nil, err
	}
	ship, err := s.envCalls.environments.Offer(ctx, c, req.Msg.EnvironmentId, req.Msg.RevisionId)
	if err != nil {
		return nil, err
	}
	var described any = ship
	if req.Msg.GetForRecipe() {
		env, rev, err := s.envCalls.environments.Revision(ctx, c, ship.From)
		if err != nil {
			return nil, err
		}
		described = recipe.OneRevision(env, rev)
	}
	record, err := json.Marshal(described)
	if err == nil && len(record) > maxShipment {
		err = problem.Limit("environmentId", fmt.Sprintf("%d bytes of its record", maxShipment), "use an environment of fewer packages")
	}
	return answer(&skerryv1.OfferEnvironmentResponse{Record: record, Tree: ship.Tree, Peer: s.transfers.Address()}, err)
}

// AdoptEnvironment implements TransferControlService.
func (s transfers) AdoptEnvironment(ctx context.Context, req *connect.Request[skerryv1.AdoptEnvironmentRequest]) (*connect.Response[skerryv1.AdoptEnvironmentResponse], error) {
	c, err := callerOf(req.Header()), s.mayShip(req.Header())
	if err == nil {
		err = s.envCalls.mayBegin(ctx, req.Header(), c.Agent, req.Msg.IdempotencyKey)
	}
	if err != nil {
		return nil, err
	}
	var ship envmgr.Shipment
	if len(req.Msg.Record) > maxShipment || json.Unmarshal(req.Msg.Record, &ship) != nil {
		return nil, problem.Invalid("record", "ship it again", "is not a record of a revision")
	}
	if ship.Source, err = proto.Marshal(req.Msg.Source); err != nil {
		return nil, err
	}
	_, rev, err := s.envCalls.environments.Adopt(ctx, c, ship, req.Msg.Name, req.Msg.IdempotencyKey)
	if err != nil {
		return nil, err
	}
	out := &skerryv1.AdoptEnvironmentResponse{}
	out.Environment, out.Revision, err = s.envCalls.answered(ctx, c, rev, req.Msg.WaitMs, defaultWait)
	return answer(out, err)
}
