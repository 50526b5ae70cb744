package devices

import (
	"context"
	"errors"
	"strings"
	"time"

	"skerry.internal/npu"
)

// firstScan limits the wait for a daemon's first look at its devices.
const firstScan = 20 * time.Second

// AwaitScan returns when the devices are known, or after a limit. The caller's next step reports a failure. d may be nil.
func AwaitScan(ctx context.Context, d *Devices) {
	if d == nil {
		return
	}
	ctx, done := context.WithTimeout(ctx, firstScan)
	defer done()
	_ = d.Scanned(ctx)
}

// LocalKind lets a vendor's name also select its CDI kind, such as nvidia.com/gpu, or simulated chips.
func LocalKind(d *Devices, kind string) string {
	if kind != "ascend" && kind != "nvidia" {
		return kind
	}
	found := kind
	for _, status := range d.Devices() {
		switch have := status.Device.Kind; {
		case have == kind:
			return kind
		case strings.Contains(strings.ToLower(have), kind), have == "fake" && found == kind:
			found = have
		}
	}
	return found
}

// DriverFiles returns what a sandbox has between its leases of a kind, which may be "". d may be nil.
func DriverFiles(d *Devices, kind string) (npu.Needs, error) {
	if d == nil {
		return npu.Needs{}, errors.New("the runner has no devices")
	}
	return d.DriverFiles(LocalKind(d, kind))
}
