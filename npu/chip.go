package npu

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"skerry.internal/internal/base/retry"
)

// chip is what the keeper knows of a device beside its slot in the queue.
type chip struct {
	device  Device
	driver  string // that found it; "": none has since the start
	drained bool
	// undrained is when an admin last returned it.
	undrained time.Time
	// passed is when it passed its latest probe; zero: it must pass one before it is
	// offered.
	passed time.Time
	// fault of the latest probe.
	fault *Fault
	// since is when it was first due to be offered again; tries are the probes that
	// failed since.
	since   time.Time
	tries   int
	probing bool

	*chipHealth
	use    chipUse
	access chipAccess
	reset  chipReset
	// nextEvent is Device.NextEvent of the previous scan.
	nextEvent uint64
}

// barred returns the state of a chip that no probe can bring back, and why. Otherwise it returns "".
func (c *chip) barred() (State, *Fault) {
	switch {
	case c.drained:
		return StateDrained, cmp.Or(c.Quarantine, c.device.Fault)
	case c.Quarantine != nil:
		return StateQuarantined, c.Quarantine
	case c.driver == "" || c.device.Fault != nil:
		return StateWithdrawn, c.device.Fault
	case c.reset.awaited || c.resetting():
		return StateReclaiming, Faultf(ReasonReset, "it is unavailable until another chip has been reset")
	case c.use.busy != nil && c.use.scanned:
		return StateBusy, c.use.busy
	}
	return "", nil
}

// settle offers a device as what it is, and sees to it that it is probed where
// that is due. mu is held.
func (k *Keeper) settle(c *chip) {
	if s := k.queue.slot(c.device.ID); s != nil && s.State == StateHeld {
		k.queue.Offer(c.device, StateHeld)
		return
	}
	state, _ := c.barred()
	switch {
	case state != "":
	case !c.passed.IsZero() && !c.Suspect && !c.probing:
		state = StateFree
	default:
		if state = StateReclaiming; c.tries > 0 && time.Since(c.since) >= k.cfg.ReclaimWithin {
			state = StateWithdrawn
		}
		if c.use.busy != nil || state == StateWithdrawn && inUse(c.fault) {
			state = StateBusy
		}
		if !c.probing {
			c.probing = true
			k.spawn(func() { k.prove(c) })
		}
	}
	if c.device.Kind != "" { // else it is known by an admin's word alone
		k.queue.Offer(c.device, state)
	}
}

// prove probes a device until it passes, or has another reason not to be offered.
func (k *Keeper) prove(c *chip) {
	for {
		k.mu.Lock()
		pause := k.pause(c.tries)
		k.mu.Unlock()
		select {
		case <-k.ctx.Done():
			return
		case <-time.After(pause):
		}
		fault := k.probeChip(k.ctx, c)
		if fault == nil {
			fault = k.clearSuspicion(c)
		}
		if k.ctx.Err() != nil || !k.judged(c, fault) {
			return
		}
	}
}

// pause before the next probe: none before the first, then from a second on.
func (k *Keeper) pause(tries int) time.Duration {
	return retry.Backoff{First: time.Second, Max: k.cfg.RetryMax}.Delay(tries)
}

// judged takes over what a probe found, and says whether another is due.
func (k *Keeper) judged(c *chip, fault *Fault) (again bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	c.fault = fault
	if fault == nil {
		if c.tries > 0 {
			k.log.Info("device offered again", "device", c.device.ID, "after", time.Since(c.since))
		}
		c.passed, c.tries, c.probing = time.Now(), 0, false
		k.settle(c)
		k.grantAll()
		k.spawn(k.cfg.Changed)
		return false
	}
	c.tries++
	if c.tries == 1 || time.Since(c.since) >= k.cfg.ReclaimWithin && c.tries < 10 {
		k.log.Warn("device failed its probe", "device", c.device.ID, "fault", fault, "tries", c.tries)
	}
	if state, _ := c.barred(); state != "" {
		c.probing, c.passed = false, time.Time{} // settle begins anew when that has changed
		return false
	}
	k.settle(c)
	return true
}

// confirmed probes those of a grant's devices again whose probe is old. Where one
// fails, the grant ends, and its request must be queued again.
func (k *Keeper) confirmed(ctx context.Context, g Grant) bool {
	if k.cfg.Health.CheckBeforeLease && !k.stillAvailable(ctx, g) {
		return false
	}
	var due []*chip
	k.mu.Lock()
	for _, d := range g.Devices {
		if c := k.chip(d.ID); time.Since(c.passed) > k.cfg.FreshFor || k.cfg.Health.CheckBeforeLease && !c.use.scanned {
			due = append(due, c)
		}
	}
	k.mu.Unlock()
	if len(due) == 0 {
		return true
	}
	faults := make([]*Fault, len(due))
	var probes sync.WaitGroup
	for i, c := range due {
		probes.Go(func() { faults[i] = k.probeChip(ctx, c) })
	}
	probes.Wait()
	k.mu.Lock()
	defer k.mu.Unlock()
	called := ctx.Err() != nil
	for i, c := range due {
		switch {
		case called: // the probe was broken off
		case faults[i] == nil:
			c.passed = time.Now()
		default:
			k.log.Warn("device failed its probe before a lease", "device", c.device.ID, "fault", faults[i])
			c.fault, c.passed, c.since, c.tries = faults[i], time.Time{}, time.Now(), 1
		}
	}
	if !called && !slices.ContainsFunc(faults, func(f *Fault) bool { return f != nil }) {
		return true
	}
	k.unused(g)
	k.grantAll()
	return false
}
