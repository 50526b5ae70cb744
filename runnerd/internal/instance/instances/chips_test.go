package instances_test

import (
	"context"
	"encoding/json"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/base/pause"
	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/npu"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/instance/instances"
	"skerry.internal/runnerd/internal/instance/instancestate"
	"skerry.internal/sandbox/supervisor"
)

// BeginLease grants a request when it is an hour old.
func (launcher) BeginLease(ctx context.Context, _ string, queued time.Time, _ live.Launch) error {
	pause.For(ctx, time.Hour-time.Since(queued))
	return ctx.Err()
}

func (launcher) WaitingFor(string) string { return "devices" }

func withChip() instances.Request {
	req := request(&skerryv1.InstanceSpec{Npu: 1})
	req.Chips, req.RunnerChips = &live.Devices{Count: 1}, 2
	return req
}

func TestAWaitForChipsKeepsItsPlaceAndItsTimeout(t *testing.T) {
	simulate(t, func(h *host) {
		x := h.start(withChip())
		_, err := x.Await(h.t.Context(), 59*time.Minute)
		h.must(err)
		h.restart(false)
		h.want(x, "starting: waiting for devices")
		if instances.HoldsLease(h.Manager, x.Record().Lease()) {
			h.t.Error("the lease of the interrupted start would never end")
		}
		h.pass(10 * time.Minute)
		h.want(x, "running")
	})
}

// wedgedChips fail the test program, which only runs after a failure.
type wedgedChips struct{ live.Leases }

func (wedgedChips) Examine(_ context.Context, _ string, how npu.Outcome) (_ []*skerryv1.DeviceUse, cause, detail string, _ error) {
	if how == npu.Failed {
		return nil, ending.DeviceFault, "the chip fails every program", nil
	}
	return nil, "", "", nil
}

func TestI12ChipsAreExaminedAfterAnEndThatNoDaemonSaw(t *testing.T) {
	simulate(t, func(h *host) {
		h.chips = wedgedChips{}
		x := h.start(withChip())
		h.pass(time.Hour + time.Second)
		h.want(x, "running")
		h.close()
		h.locked(func() {
			exit := supervisor.Exit{Kind: supervisor.KindExited, Cause: exitcause.MainEnded}
			h.must(json.Unmarshal([]byte(`{"code":1}`), &exit.Main)) // its type is internal
			h.supervisors[x.ID()].end(exit)
		})
		h.open()
		h.pass(time.Minute)
		if x, _ = h.Find("ann", x.ID()); x.Status().GetFault().GetCause() != ending.DeviceFault {
			h.t.Errorf("got %v", x.Status())
		}
	})
}

func TestAPilotRefusesInstancesBeyondItsChips(t *testing.T) {
	simulate(t, func(h *host) {
		h.cutoff = timestamppb.New(time.Now().Add(24 * time.Hour))
		x := h.start(withChip())
		h.start(withChip())
		_, err := h.Start(h.t.Context(), withChip())
		if p := problem.Of(problem.Connect(err)); p.GetReason() != problem.LimitExceeded || !p.GetRetryable() {
			h.t.Fatalf("got %v", err)
		}
		h.must(x.Stop(h.t.Context(), instancestate.Stop{}))
		h.start(withChip())
	})
}
