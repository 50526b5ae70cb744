package rpc

import (
	"context"
	"net/http"
	"time"

	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/devices"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/internal/instance/instances"
	"skerry.internal/runnerd/internal/instance/instancestate"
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

// localKind is devices.LocalKind after the first scan. broker may be nil.
func localKind(ctx context.Context, broker *devices.Devices, kind string) string {
	if broker == nil || kind == "" {
		return kind
	}
	devices.AwaitScan(ctx, broker)
	return devices.LocalKind(broker, kind)
}

// correctVariables keeps a command's own variables from hiding the chips of its instance, or the driver's files.
// A command with its own chips gets a second sandbox, which does that.
func correctVariables(ctx context.Context, broker *devices.Devices, r *instancestate.Record, l *execution.Launch) {
	in, lease := r.Launch.Instance, r.Lease()
	if broker == nil || l.Devices != nil || lease == "" && !in.Sandbox.HasDriverFiles() || !devices.MayHide(l.Env) {
		return
	}
	devices.AwaitScan(ctx, broker)
	needs, err := broker.Needs(lease)
	if err != nil { // it holds none, or the driver has lost them
		needs, _ = devices.DriverFiles(broker, in.Sandbox.ChipKind) // without those, there is nothing to hide
	}
	if needs.InImage != nil && !in.HostSystem {
		needs = *needs.InImage
	}
	l.Env = devices.Correct(l.Env, needs)
}
