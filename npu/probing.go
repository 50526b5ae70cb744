package npu

import (
	"context"
	"slices"
	"sync/atomic"
	"time"
)

// chipAccess keeps two sandboxes from opening a chip concurrently. The second would fail.
type chipAccess struct {
	// lent is set while processes of a lease may open the chip.
	lent bool
	// probed is closed when the probe that has the chip open ends. It is nil without one.
	probed chan struct{}
	// alarm is the fault that the latest probe of the whole card found. A probe of the chip alone cannot clear it.
	alarm *Fault
}

// withProbe makes a Prober run another probe than the driver's.
type withProbe struct {
	Driver
	probe Probe
	// card, if set, are the chips that the sandbox has instead of the probed one.
	card []Device
}

func (w withProbe) Probe(Device) Probe { return w.probe }

func (w withProbe) Needs(devices []Device) (Needs, error) {
	if w.card != nil {
		devices = w.card
	}
	return w.Driver.Needs(devices)
}

// reserve waits until no probe has open the chips that choose returns, and keeps others off
// them until release. choose runs with mu held. No chips are returned if ctx ends first.
func (k *Keeper) reserve(ctx context.Context, choose func() []*chip) (chips []*chip, release func()) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for ctx.Err() == nil {
		chips = choose()
		i := slices.IndexFunc(chips, func(c *chip) bool { return c.access.probed != nil })
		if i < 0 {
			return chips, k.markProbed(chips)
		}
		ended := chips[i].access.probed
		k.mu.Unlock()
		select {
		case <-ended:
		case <-ctx.Done():
		}
		k.mu.Lock()
	}
	return nil, func() {}
}

func (k *Keeper) markProbed(chips []*chip) (release func()) {
	ended := make(chan struct{})
	for _, c := range chips {
		c.access.probed = ended
	}
	return func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		for _, c := range chips {
			c.access.probed = nil
		}
		close(ended)
	}
}

// lend hands a grant's chips to its lease, after any probe of a neighbor that has them open.
func (k *Keeper) lend(ctx context.Context, g Grant) {
	_, release := k.reserve(ctx, func() (chips []*chip) {
		for _, d := range g.Devices {
			c := k.chip(d.ID)
			c.access.lent = true
			chips = append(chips, c)
		}
		return chips
	})
	release()
}

// idleCard returns the chips of c's card, or nothing if a probe may not open them all. mu is held.
func (k *Keeper) idleCard(c *chip) (card []*chip) {
	for _, other := range k.chips {
		if other.driver != c.driver || !sameCard(other.device, c.device) {
			continue
		}
		if other != c && (other.access.lent || other.drained || other.device.Fault != nil) {
			return nil
		}
		card = append(card, other)
	}
	if len(card) < 2 {
		return nil
	}
	return card
}

func cancelled() *Fault { return Faultf(ReasonTimeout, "the probe was cancelled") }

// alone calls run while no other probe has the chip open.
func (k *Keeper) alone(ctx context.Context, c *chip, run func() *Fault) *Fault {
	chips, release := k.reserve(ctx, func() []*chip { return []*chip{c} })
	defer release()
	if chips == nil {
		return cancelled()
	}
	return run()
}

// probeChip runs the driver's probe on a chip without a process of ours. If scans cannot
// read the chip, it also fails when the output shows that the chip is busy.
func (k *Keeper) probeChip(ctx context.Context, c *chip) *Fault {
	k.mu.Lock()
	driver, device, scanned := k.drivers[c.driver], c.device, c.use.scanned
	k.mu.Unlock()
	plain, began := driver.Probe(device), time.Now()
	if scanned || plain.Read == nil {
		return k.alone(ctx, c, func() *Fault { return k.probe(ctx, driver, device) })
	}
	var readings *Readings
	var fault *Fault
	if plain.WholeCard != nil {
		readings, fault = k.readCard(ctx, c, withProbe{Driver: driver, probe: *plain.WholeCard}, device)
	}
	if readings == nil && fault == nil {
		fault = k.alone(ctx, c, func() (f *Fault) {
			readings, f = k.readChip(ctx, c, withProbe{Driver: driver, probe: plain}, device)
			return f
		})
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if fault == nil && readings != nil && readings.MemoryUsed == nil {
		fault = c.access.alarm
	}
	if !k.overruled(c, fault, began) {
		k.quarantineByCode(c, fault)
	}
	if fault != nil || readings == nil {
		c.use.busy = nil
		return fault
	}
	k.noteUse(c, began, *readings, true)
	return c.use.busy
}

// readCard is readChip in a sandbox with the whole card. It returns nothing if another chip of the card is in use.
func (k *Keeper) readCard(ctx context.Context, c *chip, run withProbe, device Device) (*Readings, *Fault) {
	card, release := k.reserve(ctx, func() []*chip {
		card := k.idleCard(c)
		run.card = nil
		for _, member := range card {
			run.card = append(run.card, member.device)
		}
		return card
	})
	defer release()
	if card == nil {
		return nil, nil
	}
	Sort(run.card)
	began := time.Now()
	readings, fault := k.readChip(ctx, c, run, device)
	if inUse(fault) {
		return nil, nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	alarming := broken(fault) && !k.overruled(c, fault, began)
	if fault == nil || alarming {
		c.access.alarm = fault
	}
	return readings, fault
}

// readChip runs a probe that has Read. It asks for the chip's codes if there is a reason.
func (k *Keeper) readChip(ctx context.Context, c *chip, run withProbe, device Device) (*Readings, *Fault) {
	var seen atomic.Pointer[Readings]
	plain := run.probe
	run.probe.Judge = func(code int, stdout []byte) *Fault {
		seen.Store(new(plain.Read(stdout)))
		return plain.Judge(code, stdout)
	}
	fault := k.probe(ctx, run, device)
	readings := seen.Load()
	k.mu.Lock()
	doubtful := fault == nil && readings != nil && (readings.Warned || c.Suspect)
	k.mu.Unlock()
	if plain.Explain == nil || !broken(fault) && !doubtful {
		return readings, fault
	}
	run.probe = *plain.Explain
	switch explained := k.probe(ctx, run, device); {
	case !broken(explained):
	case explained.Action == ActionIgnore:
		fault = nil
	case fault == nil || explained.Detail != "":
		fault = explained
	default:
		fault.Event, fault.ByProgram = explained.Event, explained.ByProgram
	}
	return readings, fault
}
