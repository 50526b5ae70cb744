package npu

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// blindAfter is how many scans in a row must fail until the devices of a driver
// count as faulty: the tools fail now and then.
const blindAfter = 3

// follow reads the inventory of one driver until the keeper closes. Nobody waits
// for a scan but the first.
func (k *Keeper) follow(driver string) {
	tick := time.NewTicker(k.cfg.ScanEvery)
	defer tick.Stop()
	for {
		began := time.Now()
		scan, err := k.drivers[driver].Scan(k.ctx)
		if k.ctx.Err() != nil {
			return
		}
		k.took(driver, began, scan, err)
		_ = k.saveHealth() // the next scan tries again
		select {
		case <-k.ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// took takes over what a scan found.
func (k *Keeper) took(driver string, began time.Time, scan Scan, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	s := k.scans[driver]
	wasOffered, wasFree := k.count()
	if err != nil {
		k.blind(driver, s, err)
	} else {
		if s.failures > 0 {
			k.log.Info("devices found again", "driver", driver, "devices", len(scan.Devices))
		}
		s.last, s.failures, s.fault = scan, 0, nil
		k.found(driver, began, scan)
	}
	k.planResets(driver)
	if offered, free := k.count(); offered != wasOffered || free != wasFree {
		k.spawn(k.cfg.Changed)
	}
	select {
	case <-s.done:
	default:
		close(s.done)
		k.log.Info("devices", "driver", driver, "found", len(scan.Devices), "unreadable", scan.Unreadable)
	}
	k.grantAll()
}

// blind notes a scan that failed. The devices are offered on for a while: each is
// probed before a lease.
func (k *Keeper) blind(driver string, s *scanState, err error) {
	fault := asFault(err)
	s.fault = fault
	s.failures++
	if s.failures == 1 || s.failures == blindAfter {
		k.log.Warn("devices not read", "driver", driver, "fault", fault, "failures", s.failures)
	}
	if s.failures < blindAfter {
		return
	}
	for _, c := range k.chips {
		if c.driver == driver {
			k.faulty(c, fault)
		}
	}
}

// asFault converts the error of a scan.
func asFault(err error) *Fault {
	if fault, ok := err.(*Fault); ok { //nolint:errorlint // Scan's contract
		return fault
	}
	return Faultf(ReasonToolFailed, "%v", err)
}

func (k *Keeper) found(driver string, began time.Time, scan Scan) {
	seen := map[DeviceID]bool{}
	for _, d := range scan.Devices {
		seen[d.ID] = true
		k.chip(d.ID).use.scanned = scan.Live
		k.update(driver, began, d, false)
	}
	for id, c := range k.chips {
		switch {
		case c.driver != driver || seen[id]:
		case c.device.Fault != nil && c.device.Fault.Reason == ReasonNoNumber:
			// It was never offered, and is listed by its number now: a second entry would
			// be a device that the host does not have.
			delete(k.chips, id)
			k.queue.drop(id)
		default:
			k.missing(c, scan)
		}
	}
}

// update takes over a device from a scan that began at a time. vacant says that its lease, if any,
// has no process. mu is held.
func (k *Keeper) update(driver string, began time.Time, d Device, vacant bool) {
	c := k.chip(d.ID)
	if began.Before(c.use.read) && !vacant {
		return // a later scan was faster
	}
	d.Fault = k.cfg.Health.Codes.applyToLasting(d.Fault)
	if k.overruled(c, d.Fault, began) {
		return
	}
	if fresh := c.driver == ""; fresh || c.device.Fault != nil && d.Fault == nil {
		c.since, c.tries = time.Now(), 0
	}
	if d.Fault != nil && c.device.Fault == nil && c.driver != "" {
		k.log.Warn("device is faulty", "device", d.ID, "fault", d.Fault)
	}
	c.driver, c.device = driver, d
	if d.Fault != nil {
		c.passed = time.Time{}
	}
	if c.use.scanned {
		k.noteHealth(c)
		k.noteUse(c, began, d.Readings, vacant)
	}
	k.settle(c)
}

// missing withdraws a chip that a scan does not list.
func (k *Keeper) missing(c *chip, scan Scan) {
	fault := Faultf(ReasonGone, "the host's tools do not list it any more")
	if scan.Live && len(scan.Unreadable) == 0 {
		k.noteFault(c, fault)
	}
	k.faulty(c, fault)
}

// faulty withdraws a device that a scan has no good word for.
func (k *Keeper) faulty(c *chip, fault *Fault) {
	if c.device.Fault == nil {
		k.log.Warn("device is faulty", "device", c.device.ID, "fault", fault)
	}
	c.device.Fault, c.passed = fault, time.Time{}
	k.settle(c)
}

// Status is a device as admins see it.
type Status struct {
	Device
	State State
	// Holder is the request that has it, while it is held.
	Holder *Request
	Since  time.Time // of the grant
	// Fault keeps it back; nil: nothing does.
	Fault *Fault
	// Drained also while it is still held.
	Drained bool
	// Resets counts those since it last worked, up to MaxResets.
	Resets int
}

// Devices are all that are known, in order.
func (k *Keeper) Devices() []Status {
	k.mu.Lock()
	defer k.mu.Unlock()
	var out []Status
	for _, s := range k.queue.Slots() {
		c := k.chip(s.Device.ID)
		status := Status{Device: c.device, State: s.State, Drained: c.drained, Resets: c.Resets}
		_, status.Fault = c.barred()
		if status.Fault == nil && s.State != StateFree {
			status.Fault = cmp.Or(c.use.busy, c.fault)
		}
		if g, ok := k.queue.grants[s.Holder]; ok && s.State == StateHeld {
			status.Holder, status.Since = &g.Request, g.At
		}
		out = append(out, status)
	}
	return out
}

// Faults are the drivers that can't read their devices now, and why.
func (k *Keeper) Faults() map[string]*Fault {
	k.mu.Lock()
	defer k.mu.Unlock()
	out := map[string]*Fault{}
	for name, s := range k.scans {
		if s.fault != nil {
			out[name] = s.fault
		}
	}
	return out
}

// Free counts the devices of all kinds, and those that could be granted now.
func (k *Keeper) Free() (offered, free int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.count()
}

// count includes busy devices in offered, so that requests wait for them.
func (k *Keeper) count() (offered, free int) {
	for _, s := range k.queue.slots {
		if s.State == StateFree {
			free++
		}
		if s.State != StateWithdrawn && s.State != StateDrained && s.State != StateQuarantined {
			offered++
		}
	}
	return offered, free
}

// Needs says what a sandbox must have to use the devices of a lease.
func (k *Keeper) Needs(id string) (Needs, error) {
	driver, devices, err := k.leased(id)
	if err != nil {
		return Needs{}, err
	}
	return driver.Needs(devices)
}

func (k *Keeper) leased(id string) (Driver, []Device, error) {
	k.mu.Lock()
	g, ok := k.queue.grants[id]
	var driver Driver
	if ok {
		driver = k.drivers[k.chip(g.Devices[0].ID).driver]
	}
	k.mu.Unlock()
	if !ok || driver == nil {
		return nil, nil, Faultf(ReasonGone, "the host's tools do not list the devices any more")
	}
	return driver, g.Devices, nil
}

// Outlook tells why a request waits; false where it does not.
func (k *Keeper) Outlook(id string) (Outlook, bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.queue.Outlook(id, time.Now())
}

// Queued are the requests that wait.
func (k *Keeper) Queued() int {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.queue.requests)
}

// LongestWait returns how long the oldest queued request has waited, or 0.
func (k *Keeper) LongestWait() (longest time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, r := range k.queue.requests {
		longest = max(longest, time.Since(r.Queued))
	}
	return longest
}

// Drain keeps a device back from now on, or no longer. What holds it goes on. The
// choice is durable. False where there is no such device. Undraining also lifts a quarantine.
func (k *Keeper) Drain(id DeviceID, drained bool) (bool, error) {
	known, err := k.setDrained(id, drained)
	if !known || err != nil {
		return known, err
	}
	return true, k.saveHealth()
}

func (k *Keeper) setDrained(id DeviceID, drained bool) (bool, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	c := k.chips[id]
	if c == nil {
		return false, nil
	}
	before := c.drained
	c.drained = drained
	var all []DeviceID
	for _, id := range slices.Sorted(maps.Keys(k.chips)) {
		if k.chips[id].drained {
			all = append(all, id)
		}
	}
	if err := k.ledger.SetDrained(k.ctx, all); err != nil {
		c.drained = before
		return true, err
	}
	if !drained {
		c.acquit()
		c.access.alarm, c.undrained = nil, time.Now()
	}
	c.since, c.tries = time.Now(), 0
	k.settle(c)
	k.grantAll()
	k.spawn(k.cfg.Changed)
	return true, nil
}
