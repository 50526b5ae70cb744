package npu

import (
	"context"
	"fmt"
)

// Endpoint is how chips of other hosts reach a chip.
type Endpoint struct {
	// Address is the IP address of the chip's own network port, or "" if it has none.
	Address string
	// SuperDevice and SuperPod place it in a SuperPoD.
	SuperDevice, SuperPod string
}

// Networked is a Driver whose devices can appear in a rank table.
type Networked interface {
	// Endpoints describes leased devices that nothing uses yet, in their order. It reads the
	// SuperPoD ids only with superPod, and then fails without them.
	Endpoints(ctx context.Context, devices []Device, superPod bool) ([]Endpoint, error)
}

// Endpoints is Networked.Endpoints for the devices of a lease.
func (k *Keeper) Endpoints(ctx context.Context, id string, superPod bool) ([]Endpoint, error) {
	driver, devices, err := k.leased(id)
	if err != nil {
		return nil, err
	}
	networked, ok := driverAs[Networked](driver)
	if !ok {
		return nil, fmt.Errorf("the %s driver does not support rank tables", driver.Name())
	}
	return networked.Endpoints(ctx, devices, superPod)
}
