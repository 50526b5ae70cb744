package npu

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"skerry.internal/internal/base/pause"
)

// Incident is what happened to one chip during a lease.
type Incident struct {
	Device DeviceID
	// Fault may be nil. Its detail names no process and no path.
	Fault *Fault `json:",omitempty"`
	// Outsider is set if a process outside Skerry used the chip.
	Outsider bool `json:",omitempty"`
}

// Outcome is how the work of a lease ended.
type Outcome int

// The outcomes.
const (
	Succeeded Outcome = iota
	// Failed includes a timeout. Conclude exercises the chips.
	Failed
	// Stopped work may have hung. Its chips are exercised after Release.
	Stopped
	// Continues is for the end of one command in a longer lease.
	Continues
	// ContinuesAfterFailure is Continues for a command that failed.
	ContinuesAfterFailure
)

func (o Outcome) failed() bool { return o == Failed || o == ContinuesAfterFailure }

// Final reports whether the lease's processes have ended.
func (o Outcome) Final() bool { return o != Continues && o != ContinuesAfterFailure }

// broken reports whether a fault is the chip's, and not that of a tool or a setting.
func broken(f *Fault) bool {
	return f != nil && (f.Reason == ReasonUnhealthy || f.Reason == ReasonGone)
}

// incident returns the entry of a chip in its lease, or a throwaway one. mu is held.
func (k *Keeper) incident(c *chip) *Incident {
	id := k.holder(c)
	if id == "" {
		return &Incident{}
	}
	l := cmp.Or(k.book.Leases[id], &leaseHealth{})
	k.book.Leases[id] = l
	i := slices.IndexFunc(l.Incidents, func(in Incident) bool { return in.Device == c.device.ID })
	if i < 0 {
		i, l.Incidents = len(l.Incidents), append(l.Incidents, Incident{Device: c.device.ID})
	}
	return &l.Incidents[i]
}

// weight orders the faults of a lease. A vendor's code explains the symptoms that have none.
func weight(f *Fault) int {
	switch {
	case f == nil:
		return 0
	case f.Reason == ReasonUnusable:
		return 1
	case f.ByProgram:
		return 2
	case f.Action == ActionDrain:
		return 3
	case f.Event == "":
		return 4
	}
	return 5
}

// repeats reports whether f is a known alarm again, but without its code. An Ascend chip's code
// comes from a second query, which can fail.
func repeats(f, known *Fault) bool {
	return known != nil && f.Event == "" && f.Reason == known.Reason && f.Detail == known.Detail
}

// noteFault adds a fault to a chip's lease, if it has one. mu is held.
func (k *Keeper) noteFault(c *chip, f *Fault) {
	if f.Reason == ReasonGone { // the detail can quote a tool
		f = &Fault{Reason: f.Reason, Code: f.Code, Detail: "the driver has lost it"}
	}
	in := k.incident(c)
	if latest := confirmed(f, in.Fault); weight(latest) > weight(in.Fault) && !repeats(latest, in.Fault) {
		in.Fault, c.Suspect = latest, true
	}
	k.quarantineByCode(c, f)
}

// confirmed returns f, unless one of the two faults is a code that work can survive, and the other a failed test
// program. The chip is then known to be broken, so it returns that code as one that spoils any result.
func confirmed(f, known *Fault) *Fault {
	if known == nil {
		return f
	}
	for _, pair := range [][2]*Fault{{f, known}, {known, f}} {
		if code := *pair[0]; code.Action == ActionDrain && pair[1].Reason == ReasonUnusable {
			code.Action = ActionWithdraw
			return &code
		}
	}
	return f
}

// noteUnread blames the cluster for a chip that its tool cannot read after a failure. mu is held.
func (k *Keeper) noteUnread(c *chip, why *Fault) {
	// The tool's own words can have paths of the host.
	k.noteFault(c, &Fault{Reason: why.Reason, Code: why.Code, Detail: "it could not be read after the failure"})
}

// confirmUnread reads again those chips that the latest refresh could not, because the tools fail now and then.
func (k *Keeper) confirmUnread(ctx context.Context, devices []Device, vacant bool) {
	k.mu.Lock()
	unread := slices.DeleteFunc(slices.Clone(devices), func(d Device) bool {
		c := k.chip(d.ID)
		return c.use.unread == nil || k.noted(c).Spoils(Failed)
	})
	k.mu.Unlock()
	if len(unread) == 0 || !pause.For(ctx, handOver) {
		return
	}
	k.refresh(ctx, unread, vacant)
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, d := range unread {
		if c := k.chip(d.ID); c.use.unread != nil && ctx.Err() == nil {
			k.noteUnread(c, c.use.unread)
		}
	}
}

// noted returns the fault that a chip's lease has so far, or nil. mu is held.
func (k *Keeper) noted(c *chip) *Fault {
	if l := k.book.Leases[k.holder(c)]; l != nil {
		if i := slices.IndexFunc(l.Incidents, func(in Incident) bool { return in.Device == c.device.ID }); i >= 0 {
			return l.Incidents[i].Fault
		}
	}
	return nil
}

// noteHealth examines the latest scan of a chip. mu is held.
func (k *Keeper) noteHealth(c *chip) {
	d := c.device
	if unreadable := d.Health == HealthUnknown && d.Bus == ""; broken(d.Fault) && !unreadable {
		c.reset.brokenSince = cmp.Or(c.reset.brokenSince, time.Now())
		k.noteFault(c, d.Fault)
	} else {
		c.reset.brokenSince = time.Time{}
	}
	k.noteEvents(c)
}

// noteEvents examines the events since the chip's lease began, or else since the previous scan. mu is held.
func (k *Keeper) noteEvents(c *chip) {
	from := c.nextEvent
	for _, granted := range k.queue.grants[k.holder(c)].Devices {
		if granted.ID == c.device.ID {
			from = granted.NextEvent
		}
	}
	for _, e := range c.device.Readings.Events {
		if f := k.cfg.Health.Codes.apply(e.Fault); from > 0 && e.Seq >= from && f.Action != ActionIgnore {
			k.noteFault(c, f)
		}
	}
	c.nextEvent = max(c.nextEvent, c.device.NextEvent)
}

// Incidents returns what is known of a lease so far, also for an hour after its end.
func (k *Keeper) Incidents(id string) []Incident {
	k.mu.Lock()
	defer k.mu.Unlock()
	if l := k.book.Leases[id]; l != nil {
		return slices.Clone(l.Incidents)
	}
	return nil
}

// Conclude examines the chips of a lease before Release, and returns its incidents. With a final outcome,
// no process of the lease may be alive. Except after a failure, it reads the chips once and does not wait.
// It fails only if ctx ends.
func (k *Keeper) Conclude(ctx context.Context, id string, outcome Outcome) ([]Incident, error) {
	g, held := k.Lease(id)
	if !held {
		return k.Incidents(id), nil
	}
	if err := k.Scanned(ctx); err != nil {
		return nil, err
	}
	var chips []*chip
	if outcome.Final() {
		chips = k.vacate(g, outcome)
	}
	scanned := k.refresh(ctx, g.Devices, outcome.Final())
	if scanned && outcome.failed() {
		k.confirmUnread(ctx, g.Devices, outcome.Final())
	}
	var all sync.WaitGroup
	for _, c := range chips {
		all.Go(func() { k.examine(ctx, c, scanned, outcome) })
	}
	all.Wait()
	_ = k.saveHealth() // the next scan tries again
	return k.Incidents(id), context.Cause(ctx)
}

// vacate notes that a lease's processes have ended, and returns the chips that can be examined.
func (k *Keeper) vacate(g Grant, outcome Outcome) (chips []*chip) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, d := range g.Devices {
		c := k.chip(d.ID)
		c.use.ended, c.use.shown, c.access.lent = time.Now(), nil, false
		if driver := k.drivers[c.driver]; driver != nil && (c.use.scanned || driver.Probe(d).Read != nil) {
			chips = append(chips, c)
		} else if s := k.scans[d.Kind]; driver == nil && s != nil {
			k.missing(c, s.last) // since before the daemon started
		}
		c.Suspect = c.Suspect || outcome != Succeeded
	}
	return chips
}

// examine probes a chip that no scan can read. After a failure, it waits until the driver has
// taken the chip back, and exercises it. Use that outlasts this wait is not the lease's,
// unless the tool still lists one of its processes.
func (k *Keeper) examine(ctx context.Context, c *chip, scanned bool, outcome Outcome) {
	deadline := time.Now().Add(memoryReturn)
	for {
		var fault *Fault
		if !scanned {
			fault = k.probeAfter(ctx, c, outcome)
		}
		if fault == nil && outcome == Failed {
			fault = k.exercise(ctx, c)
		}
		k.mu.Lock()
		device, again := c.device, false
		switch {
		case broken(fault) && fault != device.Fault:
			k.noteFault(c, fault)
		case outcome != Failed, !inUse(fault):
		case c.use.busy != nil, time.Now().After(deadline):
			if !c.use.lingers {
				k.incident(c).Outsider = true
			}
		default:
			again = !k.cfg.Health.Share || fault.Reason != ReasonDeviceUsed
		}
		k.mu.Unlock()
		if !again || !pause.For(ctx, time.Second) {
			return
		}
		k.refresh(ctx, []Device{device}, true)
	}
}

// probeAfter is probeChip at the end of a lease. After a failure, it notes a chip that two probes cannot read.
func (k *Keeper) probeAfter(ctx context.Context, c *chip, outcome Outcome) *Fault {
	// ReasonProbe is a failure of the probe's sandbox, and says nothing about the chip.
	unread := func(f *Fault) bool { return f != nil && !broken(f) && !inUse(f) && f.Reason != ReasonProbe }
	fault := k.probeChip(ctx, c)
	if outcome != Failed || !unread(fault) || !pause.For(ctx, handOver) {
		return fault
	}
	fault = k.probeChip(ctx, c)
	if unread(fault) && ctx.Err() == nil {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.noteUnread(c, fault)
	}
	return fault
}
