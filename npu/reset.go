package npu

import (
	"context"
	"errors"
	"slices"
	"time"

	"skerry.internal/internal/base/retry"
)

const (
	// MaxResets is how often a chip is reset before it is left to an admin.
	MaxResets = 3
	// ResetTimeout is the default of HealthConfig.ResetLimit.
	ResetTimeout = 10 * time.Minute
	// resetPostponed is the delay after the last check has prevented a reset. It doubles up to maxPostponed.
	resetPostponed = 5 * time.Minute
	maxPostponed   = 2 * time.Hour
	// longLease is the age of a lease from which no other chip idles until it ends.
	longLease = 10 * time.Minute
)

// chipReset is a chip's part in the reset of its card.
type chipReset struct {
	// awaited keeps new leases off the chip, so that its card becomes unused.
	awaited, running       bool
	brokenSince, notBefore time.Time
	// postponed counts the consecutive resets that the last check has prevented.
	postponed int
}

func (c *chip) resetting() bool { return c.reset.running || time.Now().Before(c.ResetUntil) }

func sameCard(a, b Device) bool { return a.ID == b.ID || a.Card != Unknown && a.Card == b.Card }

// needsReset gives an alarm time to clear by itself, after the lease that may be causing it.
func (k *Keeper) needsReset(c *chip) bool {
	since := c.reset.brokenSince
	if needsAdmin(c.Quarantine) { // a reset would only erase the code
		return false
	}
	return c.Resets < MaxResets && k.holder(c) == "" && (c.Quarantine != nil || !since.IsZero() && time.Since(since) >= k.cfg.ReclaimWithin)
}

// resetGroup returns the chips that a reset of c affects. It returns nil if anything but
// a lease may use one of them. mu is held.
func (k *Keeper) resetGroup(c *chip) (group []*chip) {
	s := k.scans[c.driver]
	affected := func(d Device) bool { return k.cfg.Health.ResetHost || c.device.ResetsHost || sameCard(d, c.device) }
	if s.fault != nil || !s.last.Live || len(s.last.Unreadable) > 0 || s.last.Partial || slices.ContainsFunc(s.last.Excluded, affected) {
		return nil
	}
	for _, other := range k.chips {
		if other.driver != c.driver || !affected(other.device) {
			continue
		}
		r := other.device.Readings
		// Only a probe finds an idle container. Its result is out of date once the probes have stopped.
		opened := other.probing && other.fault != nil && other.fault.Reason == ReasonDeviceUsed
		used := opened || other.use.shown != nil || len(r.Processes) > 0 || r.MemoryUsed == nil
		ours := k.holder(other) != "" || other.use.exercising || time.Since(other.use.ended) < memoryReturn
		if other.drained || other.use.busy != nil || used && !ours {
			return nil
		}
		group = append(group, other)
	}
	return group
}

// unusedNow reports whether neither we nor, by the latest reading, anybody else uses the chips. mu is held.
func (k *Keeper) unusedNow(group []*chip) bool {
	return len(group) > 0 && !slices.ContainsFunc(group, func(c *chip) bool {
		r := c.device.Readings
		return k.holder(c) != "" || c.probing || c.use.shown != nil || len(r.Processes) > 0 || r.MemoryUsed == nil
	})
}

// inLongLeases returns the chips whose lease may go on for days, as an instance's does. mu is held.
func (k *Keeper) inLongLeases(group []*chip) []*chip {
	return slices.DeleteFunc(slices.Clone(group), func(c *chip) bool {
		g, held := k.queue.grants[k.holder(c)]
		return !held || time.Since(g.At) < longLease
	})
}

// planResets runs after each scan. mu is held.
func (k *Keeper) planResets(driver string) {
	if k.cfg.Health.Reset == nil {
		return
	}
	k.finishAbandonedResets(driver)
	awaited := map[*chip]bool{}
	for _, c := range k.chips {
		if !k.needsReset(c) {
			c.reset.postponed, c.reset.notBefore = 0, time.Time{}
			continue
		}
		if c.driver != driver || time.Now().Before(c.reset.notBefore) {
			continue
		}
		group := k.resetGroup(c)
		if long := k.inLongLeases(group); len(long) > 0 {
			group = long
		}
		start := k.unusedNow(group) && !slices.ContainsFunc(group, (*chip).resetting)
		for _, member := range group {
			awaited[member], member.reset.running = true, member.reset.running || start
		}
		if start {
			k.spawn(func() { k.runReset(c, group) })
		}
	}
	for _, c := range k.chips {
		if c.driver == driver {
			c.reset.awaited = awaited[c]
			k.settle(c)
		}
	}
}

// finishAbandonedResets retests the quarantined chips whose reset an earlier daemon began, when its
// command can no longer be running. A chip that works again needs no further reset. mu is held.
func (k *Keeper) finishAbandonedResets(driver string) {
	for _, c := range k.chips {
		if c.driver != driver || c.ResetUntil.IsZero() || c.resetting() || c.drained {
			continue
		}
		if c.Quarantine == nil { // it is Suspect, and so is tested before its next lease
			c.ResetUntil = time.Time{}
			continue
		}
		c.reset.running = true
		k.spawn(func() {
			k.retest([]*chip{c})
			if k.ctx.Err() == nil {
				k.endReset([]*chip{c})
			}
		})
	}
}

func (k *Keeper) runReset(c *chip, group []*chip) {
	device, err := k.beginReset(c, group)
	if err == nil {
		ctx, cancel := context.WithTimeout(k.ctx, k.cfg.Health.ResetLimit)
		failure := k.cfg.Health.Reset(ctx, device)
		cancel()
		k.log.Warn("reset command ended", "device", device.ID, "err", failure)
		k.retest(group)
	}
	if err == nil && k.ctx.Err() != nil {
		return // the card may still be resetting, so the next daemon waits for ResetUntil
	}
	k.mu.Lock()
	if err != nil {
		k.log.Warn("reset postponed", "device", c.device.ID, "err", err)
		c.reset.postponed++
		c.reset.notBefore = time.Now().Add(retry.Backoff{First: resetPostponed, Max: maxPostponed}.Delay(c.reset.postponed))
	} else {
		c.reset.postponed = 0
	}
	k.mu.Unlock()
	k.endReset(group)
}

func (k *Keeper) endReset(group []*chip) {
	k.mu.Lock()
	for _, member := range group { // the next scan releases them
		member.reset.running, member.ResetUntil, member.passed = false, time.Time{}, time.Time{}
		member.since, member.tries, member.reset.awaited = time.Now(), 0, true
	}
	k.mu.Unlock()
	_ = k.saveHealth() // the next scan tries again
}

// beginReset checks once more that the chips are unused, and records the try.
func (k *Keeper) beginReset(c *chip, group []*chip) (Device, error) {
	for _, member := range group {
		// Only a probe finds an idle container that owns a chip, or an earlier probe that hangs.
		if f := k.probeChip(k.ctx, member); f != nil && !broken(f) {
			return Device{}, f
		}
	}
	if err := k.scanNow(c); err != nil {
		return Device{}, err
	}
	k.mu.Lock()
	device, now := c.device, k.resetGroup(c)
	if len(now) != len(group) || !k.unusedNow(now) || !k.needsReset(c) {
		k.mu.Unlock()
		return device, errors.New("its card is in use, or works again")
	}
	tried := slices.DeleteFunc(now, func(member *chip) bool { return !k.needsReset(member) || !sameCard(member.device, device) })
	for _, member := range tried {
		member.Resets++
	}
	for _, member := range group {
		member.ResetUntil, member.Suspect = time.Now().Add(k.cfg.Health.ResetLimit), true
	}
	k.mu.Unlock()
	err := k.saveHealth()
	if err != nil {
		k.mu.Lock()
		defer k.mu.Unlock()
		for _, member := range tried {
			member.Resets = max(member.Resets-1, 0)
		}
	}
	return device, err
}

// scanNow scans the devices of a chip's driver.
func (k *Keeper) scanNow(c *chip) error {
	k.mu.Lock()
	driver, began := c.driver, time.Now()
	k.mu.Unlock()
	scan, err := k.drivers[driver].Scan(k.ctx)
	if err == nil {
		k.took(driver, began, scan, nil)
	}
	return err
}

// retest lifts the quarantines that a reset has fixed.
func (k *Keeper) retest(group []*chip) {
	if k.scanNow(group[0]) != nil {
		return
	}
	for _, c := range group {
		_ = k.exercise(k.ctx, c) // the chip's state has the result
	}
}
