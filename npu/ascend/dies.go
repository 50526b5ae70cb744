package ascend

import (
	"context"
	"slices"
	"sync"

	"skerry.internal/npu"
)

// An A3 card has two dies, with the physical ids 2N and 2N+1. By default, the management library
// drops a card of which it cannot open both, and npu-smi fails with noBoard if none is left. The
// runtime does not use that library, so a program works on one die. With multi-die-policy 1, the
// library keeps the card and shows logic id 0 in the empty place (dcmi_init_for_server.c).
const (
	diesPerCard = 2
	dieModel    = "Ascend910"
)

func isDie(dev npu.Device) bool { return model(dev) == "910" }

// unread reports whether dev is a die that npu-smi has never listed.
func unread(dev npu.Device) bool {
	return isDie(dev) && dev.Bus == "" && dev.Health == npu.HealthUnknown && dev.Fault == nil
}

// unreadDie completes an entry of Nodes by the die's number alone.
func unreadDie(dev npu.Device) npu.Device {
	dev.Model, dev.Fault = dieModel, nil
	dev.Card, dev.Chip = npu.CardID(dev.Physical/diesPerCard), npu.ChipID(dev.Physical%diesPerCard)
	return dev
}

// withoutPhantoms removes the rows that repeat a die in an empty place.
func withoutPhantoms(chips []chip) []chip {
	if len(chips) == 0 || !isDie(npu.Device{Model: chips[0].name}) {
		return chips
	}
	var real []chip
	for _, c := range chips {
		switch i := slices.IndexFunc(real, func(r chip) bool { return r.bus == c.bus && c.bus != "" }); {
		case i < 0:
			real = append(real, c)
		case real[i].card == c.card && int(c.chip) == int(c.physical)%diesPerCard:
			real[i] = c
		}
	}
	return real
}

// diesUnderCgroup returns the listed dies if a device cgroup hides others, and else nil.
// `npu-smi info -m` is then no help, because it repeats logic ids.
func (d *Driver) diesUnderCgroup(chips []chip) (dies []npu.Device) {
	nodes := d.nodeNumbers()
	if !slices.ContainsFunc(nodes, func(n int) bool { return !d.usable(d.node(n)) }) {
		return nil
	}
	for _, c := range withoutPhantoms(chips) {
		dev := d.device(c)
		if !isDie(dev) || c.physical == npu.Unknown {
			return nil
		}
		dev.Logic = npu.LogicID(slices.Index(nodes, int(c.physical)))
		d.locate(&dev)
		dies = append(dies, dev)
	}
	return dies
}

// loneDies returns the dies that npu-smi omits because a device cgroup hides the rest of their card.
// fault is that of the tool, or nil.
func (d *Driver) loneDies(listed []npu.Device, fault *npu.Fault) (lone []npu.Device) {
	if !slices.ContainsFunc(listed, isDie) && (fault == nil || fault.Code != noBoard) {
		return nil
	}
	for _, dev := range d.Nodes() {
		other := d.node(int(dev.Physical) ^ 1)
		isListed := slices.ContainsFunc(listed, func(l npu.Device) bool { return l.ID == dev.ID })
		if !isListed && d.usable(dev.Node) && exists(other) && !d.usable(other) {
			lone = append(lone, unreadDie(dev))
		}
	}
	return lone
}

// identifyDies reads by card the chips that npu-smi could not read alone. It leaves a die unread
// if the other one is not the runner's, or may be in use.
func (d *Driver) identifyDies(ctx context.Context, nodes []npu.Device) {
	if slices.ContainsFunc(nodes, func(dev npu.Device) bool { return dev.Model != "" && !isDie(dev) }) {
		return // on other servers, the code means a chip that does not respond
	}
	var halves []int
	for i, dev := range nodes {
		if dev.Fault != nil && dev.Fault.Code == noBoard {
			halves = append(halves, i)
		}
	}
	var reading sync.WaitGroup
	for len(halves) > 0 {
		i := halves[0]
		if len(halves) > 1 && nodes[halves[1]].Physical == nodes[i].Physical^1 {
			reading.Go(func() { d.inspectCard(ctx, nodes[i:i+diesPerCard]) })
			halves = halves[diesPerCard:]
			continue
		}
		nodes[i], halves = unreadDie(nodes[i]), halves[1:]
	}
	reading.Wait()
}

func (d *Driver) inspectCard(ctx context.Context, card []npu.Device) {
	table, fault := d.listIn(ctx, slices.Clone(card)...)
	if fault == nil && len(table.chips) != diesPerCard {
		fault = npu.Faultf(npu.ReasonProbe, "npu-smi sees %d chips in a sandbox of two", len(table.chips))
	}
	for i := range card {
		if card[i].Fault = fault; fault == nil {
			card[i] = identified(card[i], table.chips[i])
		}
	}
}

// readTogether splits the devices of a lease into the groups that one sandbox needs to read them.
func (d *Driver) readTogether(devices []npu.Device) (groups [][]npu.Device) {
	for len(devices) > 0 {
		n := 1
		if d.cfg.Isolation != nil && len(devices) > 1 && isDie(devices[0]) && devices[1].Physical == devices[0].Physical^1 {
			n = diesPerCard
		}
		groups, devices = append(groups, devices[:n]), devices[n:]
	}
	return groups
}
