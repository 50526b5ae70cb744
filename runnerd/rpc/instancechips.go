package rpc

import (
	"context"
	"net/http"
	"strings"
	"time"

	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/devices"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/internal/instances"
)

// applyChips sets the chips that an instance holds. A kind without any only checks that the runner has it.
func (s instanceCalls) applyChips(ctx context.Context, h http.Header, r *instances.Request) error {
	spec, broker := r.Status.Spec, s.submitter.devices
	switch {
	case spec.Npu == 0 && spec.NpuKind == "":
		return nil
	case spec.Npu == 0:
	case spec.Main.GetNpu() > 0 || spec.LeaseNpu > 0:
		return problem.Invalid("spec.npu", "set only one of them; with npu, every process has the chips", "is set together with main.npu or leaseNpu")
	case spec.OnTimeout == skerryv1.OnTimeoutPause:
		return problem.Invalid("spec.onTimeout", "use stop or delete", "pause would keep the instance's chips after its timeout")
	}
	want := execution.Devices{Count: int(max(spec.Npu, spec.Main.GetNpu(), 1)), Kind: localKind(ctx, broker, spec.NpuKind), Family: h.Get(skerryv1.HeaderFamily)}
	if spec.Npu == 0 {
		if r.Main.Devices != nil {
			r.Main.Devices.Kind = want.Kind
		}
		return s.submitter.checkDevices(ctx, "spec.npuKind", h, want)
	}
	if err := s.submitter.checkDevices(ctx, "spec.npu", h, want); err != nil {
		return err
	}
	r.Chips = &want
	r.RunnerChips, _ = broker.Free()
	return nil
}

// awaitResumed returns early if the instance waits for its chips, so that the caller can report that or give up.
func awaitResumed(ctx context.Context, x *instances.Instance) error {
	const first = 2 * time.Second
	in, err := x.Await(ctx, first)
	if err != nil || in.Spec.Npu > 0 && instancerecord.AwaitsDevices(in) {
		return err
	}
	_, err = x.Await(ctx, MaxWait-first)
	return err
}

// localKind lets a vendor's name also select its CDI kind, such as nvidia.com/gpu, or simulated chips. broker may be nil.
func localKind(ctx context.Context, broker *devices.Devices, kind string) string {
	if broker == nil || kind != "ascend" && kind != "nvidia" {
		return kind
	}
	ctx, done := context.WithTimeout(ctx, firstScan)
	defer done()
	_ = broker.Scanned(ctx) // the check of the request reports it
	found := kind
	for _, status := range broker.Devices() {
		switch have := status.Device.Kind; {
		case have == kind:
			return kind
		case strings.Contains(strings.ToLower(have), kind), have == "fake" && found == kind:
			found = have
		}
	}
	return found
}
