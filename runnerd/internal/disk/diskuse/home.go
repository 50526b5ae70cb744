package diskuse

import (
	"context"
	"math"

	"connectrpc.com/connect"

	"skerry.internal/internal/format/units"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/upkeep"
)

// Home protects a runner's disk from its workspaces that are on visits, whose snapshots come back to it.
// It implements HomeSpaceService.
type Home struct{ Guard *Guard }

// CheckHomeSpace implements HomeSpaceService.
func (h Home) CheckHomeSpace(ctx context.Context, req *connect.Request[skerryv1.CheckHomeSpaceRequest]) (*connect.Response[skerryv1.CheckHomeSpaceResponse], error) {
	out := &skerryv1.CheckHomeSpaceResponse{}
	if !req.Msg.GetAway() {
		return connect.NewResponse(out), h.Guard.Admit(ctx, req.Msg.GetAgent())
	}
	limits, err := h.Guard.space.Limits(ctx)
	for _, l := range limits {
		out.Short = out.GetShort() || mayRefuseSomebody(l, int64(min(req.Msg.GetExpectedBytes(), math.MaxInt64)))
	}
	return connect.NewResponse(out), err
}

// mayRefuseSomebody reports whether a limit would stop an agent that owned everything, and whose snapshots add so many bytes.
func mayRefuseSomebody(l upkeep.Limit, expected int64) bool {
	largest := share{used: l.Used}
	if !l.Counts {
		largest.replaced = expected
	}
	return l.Left < largest.margin(l)
}

// Room returns an error if a copy must stop. size is what is known of it so far, and pending is the part that has not arrived.
func (h Home) Room(ctx context.Context, size, pending int64) error {
	limits, err := h.Guard.space.Limits(ctx)
	for _, l := range limits {
		if !l.Counts && crowds(l, size, pending) {
			e := problem.New(connect.CodeResourceExhausted, problem.LimitExceeded, deleteAndPrune+"; or ask an admin to free space",
				"the workspace's home runner has no room for the %s or more that were written during a visit: it is near its limit of %s", units.FormatSize(uint64(size)), l.Text)
			e.Limit = l.Text
			return e
		}
	}
	return err
}

// crowds reports whether a copy would take what other agents need. A small one may use half of the disk's reserve,
// so that others' use does not keep its workspace away.
func crowds(l upkeep.Limit, size, pending int64) bool {
	left := l.Left - pending
	margin := share{used: size}.margin(l)
	if margin == 0 {
		return left < -l.Reserve/2
	}
	if !l.Store {
		left -= size // the workspace's directory needs the files too
	}
	return left < margin
}
