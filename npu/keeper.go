package npu

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"skerry.internal/internal/base/retry"
)

// Ledger keeps leases where they outlive the daemon.
type Ledger interface {
	// Begin records a lease before anything uses its devices.
	Begin(ctx context.Context, g Grant) error
	// End records that nothing uses them any more. Of an unknown lease it does
	// nothing.
	End(ctx context.Context, id string, at time.Time) error
	// Open are the leases that have not ended.
	Open(ctx context.Context) ([]Grant, error)
	// Drained are the devices that an admin keeps back.
	Drained(ctx context.Context) ([]DeviceID, error)
	SetDrained(ctx context.Context, ids []DeviceID) error
}

// Prober runs a probe in a throwaway sandbox with the needs of one device, and
// judges it. It ends by ctx.
type Prober func(ctx context.Context, d Driver, device Device) *Fault

// KeeperConfig of a Keeper. Zero values are the defaults named here.
type KeeperConfig struct {
	Policy Policy
	// ScanEvery is how often the inventory is read; 15 s.
	ScanEvery time.Duration
	// FreshFor is how long a passed probe holds: a device whose probe is older is
	// probed again before it is granted; 5 min.
	FreshFor time.Duration
	// ReclaimWithin is how long a device may fail its probes after a lease until
	// it counts as withdrawn; 1 min, as drivers take up to 30 s to give back memory.
	ReclaimWithin time.Duration
	// RetryMax is the longest pause between probes of a withdrawn device; 1 min.
	RetryMax time.Duration
	// Changed is told when what can be granted has changed; may be nil.
	Changed func()
	Health  HealthConfig
}

func (c KeeperConfig) withDefaults() KeeperConfig {
	c.ScanEvery = cmp.Or(c.ScanEvery, 15*time.Second)
	c.FreshFor = cmp.Or(c.FreshFor, 5*time.Minute)
	c.ReclaimWithin = cmp.Or(c.ReclaimWithin, time.Minute)
	c.RetryMax = cmp.Or(c.RetryMax, time.Minute)
	c.Health.ResetLimit = cmp.Or(c.Health.ResetLimit, ResetTimeout)
	if c.Changed == nil {
		c.Changed = func() {}
	}
	if c.Health.Origin == nil {
		c.Health.Origin = func(Process, string) Origin { return OriginUnknown }
	}
	return c
}

// Keeper gives out the devices of a host: it follows the inventory, probes each
// device before it is offered and after each lease, and grants by its Queue. Its
// methods may be called at once by several.
type Keeper struct {
	cfg     KeeperConfig
	drivers map[string]Driver
	ledger  Ledger
	probe   Prober
	log     *slog.Logger

	ctx  context.Context //nolint:containedctx // lifetime of the goroutines
	stop context.CancelFunc
	wg   sync.WaitGroup

	mu      sync.Mutex
	queue   *Queue
	chips   map[DeviceID]*chip
	waiting map[string]chan Grant // a grant is sent once
	scans   map[string]*scanState
	book    *healthBook
}

// scanState is how the inventory of one driver fares.
type scanState struct {
	last     Scan
	fault    *Fault
	failures int
	done     chan struct{} // closed by the first scan
	// exercised: a chip has passed the exercise since the last quarantine.
	// compared: all chips were told to try it. warned: the log says that it does not work.
	exercised, compared, warned bool
}

// NewKeeper takes up the leases of before a restart. Start begins to grant.
func NewKeeper(ctx context.Context, cfg KeeperConfig, drivers []Driver, ledger Ledger, probe Prober, log *slog.Logger) (*Keeper, error) {
	k := &Keeper{cfg: cfg.withDefaults(), drivers: map[string]Driver{}, ledger: ledger, probe: probe, log: log,
		queue: NewQueue(cfg.Policy), chips: map[DeviceID]*chip{}, waiting: map[string]chan Grant{}, scans: map[string]*scanState{}}
	k.ctx, k.stop = context.WithCancel(context.Background())
	for _, d := range drivers {
		k.drivers[d.Name()] = d
		k.scans[d.Name()] = &scanState{done: make(chan struct{})}
	}
	open, err := ledger.Open(ctx)
	if err != nil {
		return nil, fmt.Errorf("leases of devices: %w", err)
	}
	drained, err := ledger.Drained(ctx)
	if err != nil {
		return nil, fmt.Errorf("drained devices: %w", err)
	}
	if k.book, err = openHealthBook(ctx, ledger); err != nil {
		return nil, fmt.Errorf("health of devices: %w", err)
	}
	now := time.Now()
	for _, g := range open {
		for _, d := range g.Devices {
			c := k.chip(d.ID)
			c.device, c.access.lent = d, true
		}
		k.queue.Restore(g, now)
		k.queue.Charge(g.Request.payer(), float64(len(g.Devices))*max(now.Sub(g.At), 0).Seconds(), now, now)
	}
	for _, id := range drained {
		k.chip(id).drained = true
	}
	return k, nil
}

// Charge tells what an agent or its family used before the start, in device-seconds of a lease
// that ended then: who had much goes on to come later. Leases that go on are known.
func (k *Keeper) Charge(agent string, deviceSeconds float64, ended time.Time) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.queue.Charge(agent, deviceSeconds, ended, time.Now())
}

// chip finds or makes what is known of a device.
func (k *Keeper) chip(id DeviceID) *chip {
	c := k.chips[id]
	if c == nil {
		c = &chip{device: Device{ID: id}, chipHealth: k.book.chip(id)}
		k.chips[id] = c
	}
	return c
}

// Start begins to follow the inventory. live tells whether an execution of before
// the restart has not ended: the leases of others end.
func (k *Keeper) Start(live func(id string) bool) {
	k.mu.Lock()
	ids := slices.Collect(maps.Keys(k.queue.grants))
	k.mu.Unlock()
	for _, id := range ids {
		if !live(id) {
			k.Release(id)
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	for name := range k.drivers {
		k.spawn(func() { k.follow(name) })
	}
}

// Close ends all waits. Leases stay.
func (k *Keeper) Close() {
	k.mu.Lock()
	k.stop()
	k.mu.Unlock()
	k.wg.Wait()
}

// spawn starts a goroutine unless the keeper is closed. mu is held.
func (k *Keeper) spawn(f func()) {
	if k.ctx.Err() == nil {
		k.wg.Go(f)
	}
}

// Scanned waits for the first look at the inventory, which says whether a request
// can ever be granted.
func (k *Keeper) Scanned(ctx context.Context) error {
	for _, s := range k.scans {
		select {
		case <-s.done:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// Scanning reports whether Scanned would wait.
func (k *Keeper) Scanning() bool {
	for _, s := range k.scans {
		select {
		case <-s.done:
		default:
			return true
		}
	}
	return false
}

// Check is an error of Queue.Add, or nil, for a request that is not queued yet.
func (k *Keeper) Check(ctx context.Context, r Request) error {
	if err := k.Scanned(ctx); err != nil {
		return err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.queue.Check(r)
}

// Waiting returns the requests that have no devices yet, oldest first.
func (k *Keeper) Waiting() []Request {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.SortedFunc(maps.Values(k.queue.requests), compareRequests)
}

// ErrClosed says that the daemon stops.
var ErrClosed = errors.New("npu: the keeper is closed")

// Acquire waits until a request that passed Check is granted and its devices have
// passed a probe.
// The lease is durable when it returns, and lasts until Release. For a request
// whose lease is there already, it returns that. When ctx ends before, the request
// is forgotten.
func (k *Keeper) Acquire(ctx context.Context, r Request) (Grant, error) {
	if err := k.Scanned(ctx); err != nil {
		return Grant{}, err
	}
	for {
		if g, ok := k.Lease(r.ID); ok {
			return g, nil
		}
		granted, err := k.add(r)
		if err != nil {
			return Grant{}, err
		}
		select {
		case g := <-granted:
			if k.confirmed(ctx, g) {
				k.lend(ctx, g)
				return g, k.begin(ctx, g)
			}
			if ctx.Err() != nil {
				return Grant{}, context.Cause(ctx)
			}
		case <-ctx.Done():
			k.forget(r.ID, granted)
			return Grant{}, context.Cause(ctx)
		case <-k.ctx.Done():
			k.forget(r.ID, granted)
			return Grant{}, ErrClosed
		}
	}
}

func (k *Keeper) add(r Request) (<-chan Grant, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	now := time.Now()
	// From here on the time of waiting runs by the clock that doesn't jump.
	r.Queued = now.Add(-max(now.Sub(r.Queued), 0))
	if err := k.queue.AddAccepted(r, now); err != nil {
		return nil, err
	}
	granted := make(chan Grant, 1)
	k.waiting[r.ID] = granted
	k.grantAll()
	return granted, nil
}

// forget takes a request back, whether it was granted meanwhile or not.
func (k *Keeper) forget(id string, granted <-chan Grant) {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.waiting, id)
	k.queue.Remove(id)
	select {
	case g := <-granted:
		k.unused(g)
	default:
	}
	k.grantAll()
}

// unused ends a grant that nothing was started with: its devices are as they were.
func (k *Keeper) unused(g Grant) {
	k.queue.End(g.Request.ID, time.Now())
	delete(k.book.Leases, g.Request.ID)
	for _, d := range g.Devices {
		c := k.chip(d.ID)
		c.access.lent = false
		k.settle(c)
	}
}

func (k *Keeper) begin(ctx context.Context, g Grant) error {
	err := k.ledger.Begin(context.WithoutCancel(ctx), g)
	if err != nil {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.unused(g)
		k.grantAll()
		return fmt.Errorf("record lease of devices: %w", err)
	}
	k.cfg.Changed()
	return nil
}

// grantAll hands out what can be granted now.
func (k *Keeper) grantAll() {
	for {
		g, ok := k.queue.Next(time.Now())
		if !ok {
			return
		}
		delete(k.book.Leases, g.Request.ID) // a rank can give up a lease and get another
		granted := k.waiting[g.Request.ID]
		delete(k.waiting, g.Request.ID)
		granted <- g
	}
}

// Lease gives the devices that a request holds.
func (k *Keeper) Lease(id string) (Grant, bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	g, ok := k.queue.grants[id]
	return g, ok
}

// Release ends a lease, when no process is left that could use its devices. Each
// is granted again when it has passed a probe. Without a lease it does nothing.
func (k *Keeper) Release(id string) {
	now := time.Now()
	k.mu.Lock()
	g, ok := k.queue.End(id, now)
	for _, d := range g.Devices {
		c := k.chip(d.ID)
		c.passed, c.since, c.tries = time.Time{}, now, 0
		c.use.ended, c.reset.brokenSince, c.access.lent = now, time.Time{}, false
		k.settle(c)
	}
	k.mu.Unlock()
	if !ok {
		return
	}
	if err := k.ledger.End(context.WithoutCancel(k.ctx), id, now); err != nil {
		k.log.Error("end of a lease of devices not recorded; trying again", "execution", id, "err", err)
		k.mu.Lock()
		k.spawn(func() { k.recordEnd(id, now) })
		k.mu.Unlock()
	}
	k.cfg.Changed()
}

// recordEnd tries until the ledger has the end of a lease, on whose agent's account
// it would else go on. What the daemon's stop breaks off, the next start ends.
func (k *Keeper) recordEnd(id string, at time.Time) {
	delays := retry.Backoff{First: time.Second, Max: time.Minute}
	for failures := 1; ; failures++ {
		select {
		case <-k.ctx.Done():
			return
		case <-time.After(delays.Delay(failures)):
		}
		if k.ledger.End(context.WithoutCancel(k.ctx), id, at) == nil {
			return
		}
	}
}
