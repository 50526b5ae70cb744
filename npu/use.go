package npu

import (
	"cmp"
	"context"
	"slices"
	"time"
)

// Origin says whose a process on a chip is.
type Origin int

// The origins.
const (
	// OriginUnknown: the daemon cannot see the process, for example from another PID namespace.
	OriginUnknown Origin = iota
	OriginOwn
	OriginOutside
	// OriginAbsent: the daemon would see the process if it were its own and alive.
	OriginAbsent
)

const (
	// memoryReturn is how long a driver may show the memory of a process that has ended.
	memoryReturn = 35 * time.Second
	// staleEntry is how long a listed process must be absent if no lease has just ended.
	staleEntry = 3 * time.Second
)

// chipUse is what is known about the users of a chip.
type chipUse struct {
	// scanned is Scan.Live.
	scanned bool
	// read is when the latest reading began. ended is when the last lease or exercise ended.
	read, ended time.Time
	exercising  bool
	// shown is the use in that reading, which may be our own. busy is set if it is not.
	shown, busy *Fault
	// listed is set if that reading has an outside process, and unlisted if other use
	// was there before the lease. Unlike busy, both are also set with HealthConfig.Share.
	listed, unlisted bool
	// strangers has, for each listed PID, the time from which it cannot be ours.
	strangers map[int]time.Time
	// own has the lease of each listed PID that was seen in one. lingers is set if such a process has ended.
	own     map[int]string
	lingers bool
	// unread is why the latest refresh could not read the chip.
	unread *Fault
}

func inUse(f *Fault) bool {
	return f != nil && (f.Reason == ReasonOutsider || f.Reason == ReasonMemoryUsed || f.Reason == ReasonDeviceUsed)
}

func usedBy(p Process) *Fault {
	return Faultf(ReasonOutsider, "process %d (%.64q) uses it, with %d MiB", p.PID, p.Name, p.Memory>>20)
}

// shownUse returns nil if the readings are those of an idle chip.
func shownUse(r Readings, idle int64) *Fault {
	var display int64
	for _, p := range r.Processes {
		if !p.Display {
			return usedBy(p)
		}
		display += p.Memory
	}
	if idle > 0 && r.MemoryUsed != nil && *r.MemoryUsed-display > idle {
		return Faultf(ReasonMemoryUsed, "a hidden process uses %d MiB; if the chip is idle, raise npu.health.idle_memory above that", *r.MemoryUsed>>20)
	}
	return nil
}

// outsider returns a listed process that is not ours. vacant says that none of ours is alive.
func (u *chipUse) outsider(listed []Process, lease string, vacant bool, origin func(Process) Origin) (found *Fault) {
	before, own := u.strangers, u.own
	u.strangers, u.own, u.lingers = map[int]time.Time{}, map[int]string{}, false
	for _, p := range listed {
		from, known := before[p.PID]
		switch o := origin(p); {
		case p.Display:
			continue
		case o == OriginOutside:
			from = u.read
		case o == OriginOwn:
			u.own[p.PID] = lease
			continue
		case lease != "" && own[p.PID] == lease:
			u.own[p.PID], u.lingers = lease, true
			continue
		case known:
		case vacant:
			from = time.Now().Add(max(staleEntry, memoryReturn-time.Since(u.ended)))
		case o == OriginAbsent: // it may have lived in the lease between two scans
			from = time.Now().Add(memoryReturn)
		default:
			continue
		}
		u.strangers[p.PID] = from
		if found == nil && !from.After(u.read) {
			found = usedBy(p)
		}
	}
	return found
}

// noteUse decides whether a chip is busy. The arguments are those of update.
func (k *Keeper) noteUse(c *chip, began time.Time, r Readings, vacant bool) {
	u, lease := &c.use, k.holder(c)
	if u.exercising || began.Before(u.ended) {
		return
	}
	vacant = vacant || lease == ""
	u.read, u.shown = began, shownUse(r, cmp.Or(k.cfg.Health.IdleMemory, c.device.IdleMemory))
	outsider := u.outsider(r.Processes, lease, vacant, func(p Process) Origin {
		if !u.scanned { // the PID may be that of another namespace
			return OriginUnknown
		}
		return k.cfg.Health.Origin(p, lease)
	})
	if outsider != nil {
		k.incident(c).Outsider = true
	}
	noneOurs := u.shown == nil || vacant && began.Sub(u.ended) >= memoryReturn
	if u.listed = outsider != nil; noneOurs {
		u.unlisted = u.shown != nil && !u.listed
	}
	switch {
	case k.cfg.Health.Share:
	case outsider != nil:
		u.busy = outsider
	case noneOurs:
		u.busy = u.shown
	}
}

// returning reports whether all the use that a chip shows may be memory of our last lease.
func (u *chipUse) returning() bool {
	return u.shown != nil && !u.listed && !u.unlisted && time.Since(u.ended) < memoryReturn
}

// holder returns the lease that has a chip, or "". mu is held.
func (k *Keeper) holder(c *chip) string {
	if s := k.queue.slot(c.device.ID); s != nil && s.State == StateHeld {
		return s.Holder
	}
	return ""
}

// refresh reads chips of one driver on the host. It returns false if only probes can read them.
// If the tool fails, the last readings stand.
func (k *Keeper) refresh(ctx context.Context, devices []Device, vacant bool) bool {
	k.mu.Lock()
	first := k.chip(devices[0].ID)
	name, scanned := first.driver, first.use.scanned
	suspect := slices.ContainsFunc(devices, func(d Device) bool { return k.chip(d.ID).Suspect })
	k.mu.Unlock()
	if !scanned {
		return false
	}
	began := time.Now()
	scan, err := rescan(ctx, k.drivers[name], devices, suspect && vacant)
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, d := range devices {
		c := k.chip(d.ID)
		switch i := slices.IndexFunc(scan.Devices, func(s Device) bool { return s.ID == d.ID }); {
		case err != nil:
			c.use.unread = asFault(err)
		case i < 0:
			k.missing(c, scan)
			c.use.unread = c.device.Fault
		default:
			k.update(name, began, scan.Devices[i], vacant)
			c.use.unread = nil
			if scan.Devices[i].Health == HealthUnknown {
				c.use.unread = scan.Devices[i].Fault
			}
		}
	}
	return true
}

func rescan(ctx context.Context, d Driver, devices []Device, suspect bool) (Scan, error) {
	if slow, ok := driverAs[diagnoser](d); ok && suspect {
		return slow.Diagnose(ctx, devices)
	}
	if r, ok := driverAs[Refresher](d); ok {
		return r.Refresh(ctx, devices)
	}
	return d.Scan(ctx)
}

// stillAvailable reads the chips of a new grant, and ends the grant if one is busy or broken.
func (k *Keeper) stillAvailable(ctx context.Context, g Grant) bool {
	k.refresh(ctx, g.Devices, true)
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, d := range g.Devices {
		if state, _ := k.chip(d.ID).barred(); state != "" {
			k.unused(g)
			k.grantAll()
			return false
		}
	}
	return true
}
