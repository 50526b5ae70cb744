package devtest

import (
	"fmt"
	"slices"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// noteFreeChips is called before a runner restarts. Its result waits until the chips that are free now have been probed again.
//
// A runner offers each chip when its probe ends, so an early lease can get any of them. A test that has
// seen them free may rely on getting the first. Other tests do not wait, and meet the runner during its probes.
func (c *conditioned) noteFreeChips(t testing.TB, api directAPI, runner string) (await func() error) {
	var free []string
	if c.listedChips {
		listed, _ := api.chips(t, runner) // a runner that cannot be reached has no free chips
		for _, chip := range listed.GetDevices() {
			if chip.GetState() == "free" {
				free = append(free, chip.GetId())
			}
		}
	}
	if len(free) == 0 {
		return func() error { return nil }
	}
	return func() error {
		return waittest.Poll(t, func() error {
			listed, err := api.chips(t, runner)
			if err != nil {
				return err
			}
			return checkProbed(listed, free)
		})
	}
}

// checkProbed also accepts a chip that has failed or disappeared, because the test may have caused that.
func checkProbed(listed *skerryv1.ListDevicesResponse, ids []string) error {
	scanned := len(listed.GetFaults()) > 0
	for _, chip := range listed.GetDevices() {
		if !slices.Contains(ids, chip.GetId()) {
			continue
		}
		if awaitsProbe(chip) {
			return fmt.Errorf("chip %s has not been probed", chip.GetId())
		}
		scanned = true
	}
	if !scanned {
		return fmt.Errorf("the runner has found none of the chips %v", ids)
	}
	return nil
}

// awaitProbes waits until each chip of a runner has passed or failed a probe.
func (a directAPI) awaitProbes(t testing.TB, runner string) error {
	return waittest.Poll(t, func() error {
		listed, err := a.chips(t, runner)
		if slices.ContainsFunc(listed.GetDevices(), awaitsProbe) {
			return fmt.Errorf("runner %s has not probed all its chips", runner)
		}
		return err
	})
}

func awaitsProbe(chip *skerryv1.Device) bool {
	return chip.GetState() == "reclaiming" && chip.GetFault() == ""
}

// chips lists those of a runner. An empty name means the only runner.
func (a directAPI) chips(t testing.TB, runner string) (*skerryv1.ListDevicesResponse, error) {
	res, err := rpc.NewNPUServiceClient(a.connection()).ListDevices(waittest.Context(t), connect.NewRequest(&skerryv1.ListDevicesRequest{Runner: runner}))
	if err != nil {
		return nil, err
	}
	return res.Msg, nil
}
