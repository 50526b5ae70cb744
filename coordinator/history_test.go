package coordinator

import (
	"fmt"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

//skerry:test slow
func TestHistorySurvivesItsLeader(t *testing.T) {
	virtual(t, func(t *testing.T) {
		f := startFleet(t, 3)
		ann, bob := f.mustToken("agent", "ann"), f.mustToken("agent", "bob")
		as := func(token string) skerryv1connect.InstanceHistoryServiceClient {
			n := f.leader()
			return skerryv1connect.NewInstanceHistoryServiceClient(bearer{n.client(true), token}, n.cfg.Advertise)
		}
		for range 2 {
			waittest.Until(f.t, "a report", func() bool {
				_, err := as(ann).ReportInstanceFault(t.Context(), connect.NewRequest(&skerryv1.ReportInstanceFaultRequest{IdempotencyKey: "k", Cause: ending.NoCapacity}))
				return err == nil
			})
		}
		for _, n := range f.running() {
			waittest.Until(f.t, "a copy", func() bool {
				res, err := n.history.replica.ReadMemberHistory(t.Context(), connect.NewRequest(&skerryv1.ReadMemberHistoryRequest{}))
				return err == nil && len(res.Msg.Page.Records) > 0
			})
		}
		f.leader().kill()
		for token, want := range map[string]uint32{ann: 1, bob: 0} {
			waittest.Until(f.t, fmt.Sprint(want, " faults"), func() bool {
				res, err := as(token).ListInstanceHistory(t.Context(), connect.NewRequest(&skerryv1.ListInstanceHistoryRequest{}))
				return err == nil && res.Msg.Faults == want
			})
		}
	})
}
