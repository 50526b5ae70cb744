package npu

import (
	"cmp"
	"context"
	"time"

	"skerry.internal/internal/base/pause"
)

// handOver is how long a driver may keep a chip for a sandbox that has ended.
const handOver = 2 * time.Second

// clearSuspicion exercises a chip without a lease, if that is due.
func (k *Keeper) clearSuspicion(c *chip) *Fault {
	k.mu.Lock()
	state, why := c.barred()
	suspect, used, device := c.Suspect, c.use.shown != nil, c.device
	k.mu.Unlock()
	if !suspect || state != "" {
		return why
	}
	if used {
		k.refresh(k.ctx, []Device{device}, true)
	}
	fault := k.exercise(k.ctx, c)
	_ = k.saveHealth() // the next scan tries again
	return fault
}

// exercise runs a program on a chip, and quarantines the chip or lifts its quarantine.
// It returns why the chip cannot be leased now.
func (k *Keeper) exercise(ctx context.Context, c *chip) *Fault {
	k.mu.Lock()
	defer k.mu.Unlock()
	driver, device := k.drivers[c.driver], c.device
	exerciser, can := driverAs[Exerciser](driver)
	switch {
	case device.Fault != nil:
		return device.Fault
	case needsAdmin(c.Quarantine):
		return c.Quarantine
	case c.use.shown != nil && !k.cfg.Health.Share:
		return c.use.shown
	case !can, k.cfg.Health.SkipExercise:
		return c.excuse()
	case c.use.returning():
		return c.use.shown
	case c.use.shown != nil: // on a shared chip, a failure would prove nothing
		return c.excuse()
	}
	ended := c.use.ended
	k.mu.Unlock()
	fault, other := k.tryTwice(ctx, c, withProbe{Driver: driver, probe: exerciser.Exercise(device)}, device)
	k.mu.Lock()
	switch {
	case ctx.Err() != nil:
		return cancelled()
	case other != nil:
		c.use.ended = ended
		return other
	}
	return k.judgeExercise(c, fault)
}

// excuse ends a suspicion that cannot be tested. A quarantine stays.
func (c *chip) excuse() *Fault {
	if c.Quarantine == nil {
		c.acquit()
	}
	return c.Quarantine
}

// tryTwice returns the exercise's fault, and anything else about the chip that explains it.
func (k *Keeper) tryTwice(ctx context.Context, c *chip, exercise Driver, device Device) (fault, other *Fault) {
	for range 2 {
		k.mu.Lock()
		c.use.exercising = true
		k.mu.Unlock()
		fault = k.alone(ctx, c, func() *Fault { return k.probe(ctx, exercise, device) })
		k.mu.Lock()
		c.use.exercising, c.use.ended = false, time.Now()
		if s := k.scans[c.driver]; failedOnChip(fault) && !s.exercised && !s.compared {
			k.suspectAll(c.driver) // their results can be there when this one is judged
		}
		k.mu.Unlock()
		if !failedOnChip(fault) || !pause.For(ctx, handOver) {
			return fault, nil
		}
	}
	k.refresh(ctx, []Device{device}, true)
	if other = k.probeChip(ctx, c); inUse(other) || broken(other) {
		return fault, other
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if fault.Reason == ReasonTimeout { // it could not be killed, so the use is its own
		return fault, nil
	}
	return fault, c.use.shown
}

func failedOnChip(f *Fault) bool {
	return f != nil && (f.Reason == ReasonUnusable || f.Reason == ReasonNoRuntime || f.Reason == ReasonTimeout)
}

// judgeExercise separates a broken chip from a broken toolkit. A runtime that does not start, or a
// failure on a second card, counts only if a chip has passed since the last quarantine. mu is held.
func (k *Keeper) judgeExercise(c *chip, fault *Fault) *Fault {
	s := k.scans[c.driver]
	switch {
	case needsAdmin(c.Quarantine):
		return c.Quarantine
	case fault == nil:
		s.exercised = true
		c.acquit()
		return nil
	case c.Quarantine != nil:
		return c.Quarantine
	case failedOnChip(fault) && (s.exercised || fault.Reason != ReasonNoRuntime && !k.otherCardQuarantined(c)):
		k.log.Warn("device quarantined", "device", c.device.ID, "fault", fault)
		c.Quarantine, c.passed = &Fault{Reason: ReasonUnusable, Event: fault.Event, Detail: cmp.Or(fault.Detail, "a test program failed")}, time.Time{}
		k.noteFault(c, c.Quarantine)
		s.exercised = false
		k.suspectAll(c.driver)
		return c.Quarantine
	}
	if !s.warned {
		s.warned = true
		k.log.Warn("broken devices may go unnoticed, because the test program does not work", "device", c.device.ID, "fault", fault)
	}
	return c.excuse()
}

func (k *Keeper) otherCardQuarantined(c *chip) bool {
	for _, other := range k.chips {
		if other.driver == c.driver && other.Quarantine != nil && !needsAdmin(other.Quarantine) && !sameCard(other.device, c.device) {
			return true
		}
	}
	return false
}

// suspectAll exercises a driver's chips. That finds a fault of a whole card, and shows whether the toolkit works.
func (k *Keeper) suspectAll(driver string) {
	k.scans[driver].compared = true
	for _, c := range k.chips {
		if c.driver == driver {
			c.Suspect, c.since = true, time.Now()
			k.settle(c)
		}
	}
	k.spawn(k.cfg.Changed)
}
