package acceptance

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"skerry.internal/internal/base/pause"
	"skerry.internal/npu"
	"skerry.internal/runnerd/devices"
)

// firstNodes are the names of a sandbox's only chip if nodes are numbered from 0.
var firstNodes = map[string]string{"ascend": "davinci0", "nvidia": "nvidia0"}

// named is a driver that gives the node of a lease's only chip a name.
type named struct {
	npu.Driver
	name string
}

// Needs implements npu.Driver.
func (n named) Needs(lease []npu.Device) (npu.Needs, error) {
	needs, err := n.Driver.Needs(lease)
	for view := &needs; view != nil; view = view.InImage {
		for i, node := range view.Nodes {
			if node.Host == lease[0].Node {
				view.Nodes[i].Sandbox = "/dev/" + n.name
			}
		}
	}
	return needs, err
}

// compareNamings tests one chip under its host name and as number 0. It fails if only the naming
// that is not configured works. Other checks report a chip that works under neither.
func (r Run) compareNamings(ctx context.Context, d npu.Driver, selected []npu.Device) {
	first, check := firstNodes[d.Name()], d.Name()+" node names"
	if first == "" {
		return
	}
	dev, found := chipToRename(selected, first)
	if !found {
		r.Report(check, "not compared, because that needs a free device other than /dev/"+first, nil)
		return
	}
	own := filepath.Base(dev.Node)
	asOnHost := r.tryNaming(ctx, named{d, own}, dev)
	fromZero := r.tryNaming(ctx, named{d, first}, dev)
	var err error
	if d.Name() == "ascend" && (asOnHost == nil) != (fromZero == nil) && (fromZero == nil) != r.RenumberNodes {
		err = fmt.Errorf("only the other naming works; set npu.ascend.renumber_nodes to %t", !r.RenumberNodes)
	}
	r.Report(check, fmt.Sprintf("as on the host (/dev/%s): %s\nnumbered from 0 (/dev/%s): %s", own, worksOrFails(asOnHost), first, worksOrFails(fromZero)), err)
}

// chipToRename prefers a working chip. One that was read in a sandbox may have failed because of its name.
func chipToRename(selected []npu.Device, first string) (npu.Device, bool) {
	others := slices.DeleteFunc(slices.Clone(selected), func(dev npu.Device) bool { return dev.Node == "" || filepath.Base(dev.Node) == first })
	if len(others) == 0 {
		return npu.Device{}, false
	}
	dev := others[max(0, slices.IndexFunc(others, func(dev npu.Device) bool { return dev.Fault == nil }))]
	dev.Fault = nil
	return dev, true
}

func (r Run) tryNaming(ctx context.Context, d npu.Driver, dev npu.Device) error {
	probe, deadline := devices.Prober(r.Host), time.Now().Add(reclaimTime)
	for fault := probe(ctx, d, dev); fault != nil; fault = probe(ctx, d, dev) {
		if fault.Reason != npu.ReasonDeviceUsed || time.Now().After(deadline) || !pause.For(ctx, time.Second) {
			return fmt.Errorf("the probe: %w", fault)
		}
	}
	out, _, err := r.smokeTest(ctx, d, []npu.Device{dev})
	if err != nil {
		return fmt.Errorf("the smoke test: %w: %s", err, strings.Join(strings.Fields(out), " "))
	}
	return nil
}

func worksOrFails(err error) string {
	if err != nil {
		return "fails " + err.Error()
	}
	return "works"
}
