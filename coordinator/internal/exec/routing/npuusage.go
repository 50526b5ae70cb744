package routing

import (
	"cmp"
	"context"
	"slices"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/fleet/links"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// GetDeviceUsage implements NPUServiceHandler. Without a runner, it adds up all that the token allows:
// a runner keeps its leases long after the last trace of a visit has left the state.
func (s *NPUService) GetDeviceUsage(ctx context.Context, req *connect.Request[skerryv1.GetDeviceUsageRequest]) (*connect.Response[skerryv1.GetDeviceUsageResponse], error) {
	if runner := req.Msg.GetRunner(); runner != "" {
		return onDevices(ctx, s.Router, runner, req.Msg, rpc.NPUServiceClient.GetDeviceUsage)
	}
	caller, view := auth.Caller(ctx), s.Store.Read()
	var asked []*raftlogv1.Workspace
	for _, r := range view.Runners() {
		if caller.Allows(r.GetName()) {
			asked = append(asked, &raftlogv1.Workspace{Runner: r.GetName()})
		}
	}
	pages, missing, err := FanOut(ctx, asked, true, func(ctx context.Context, at *raftlogv1.Workspace) ([]*skerryv1.DeviceUsage, error) {
		to, err := s.Router.reachRunner(ctx, at.GetRunner())
		if err != nil {
			return nil, err
		}
		res, err := Forward(ctx, to, req.Msg, to.Link.NPU.GetDeviceUsage, Reads)
		return msgOf(res).GetUsage(), err
	})
	if err != nil {
		return nil, err
	}
	res := &skerryv1.GetDeviceUsageResponse{Usage: sumUsage(slices.Concat(pages...))}
	// A large cluster always has a runner that is down, so only those that the agent is known to use fail the call.
	for _, name := range missing {
		if workspaceAt(view, caller.Subject, name) != nil && view.Pilot(name) == nil {
			e := rpcerr.From(rpcerr.Unreachable(name))
			e.Remedy = "repeat the call when it is up again, or name another runner to get only its part"
			return nil, e
		}
		if !links.LacksChips(view.Runner(name), nil, 1) {
			res.UnreachableRunners = append(res.UnreachableRunners, name)
		}
	}
	return connect.NewResponse(res), nil
}

// sumUsage returns one row for each agent and workload, in that order. It changes rows.
func sumUsage(rows []*skerryv1.DeviceUsage) (sums []*skerryv1.DeviceUsage) {
	compare := func(a, b *skerryv1.DeviceUsage) int {
		return cmp.Or(cmp.Compare(a.GetAgent(), b.GetAgent()), cmp.Compare(a.GetWorkloadId(), b.GetWorkloadId()))
	}
	slices.SortFunc(rows, compare)
	for _, row := range rows {
		if len(sums) == 0 || compare(sums[len(sums)-1], row) != 0 {
			sums = append(sums, row)
			continue
		}
		sum := sums[len(sums)-1]
		sum.Leases += row.GetLeases()
		sum.DeviceSeconds += row.GetDeviceSeconds()
	}
	return sums
}
