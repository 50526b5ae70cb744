package layeruse

import (
	"cmp"
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"skerry.internal/internal/linux/layer"
	"skerry.internal/runnerd/internal/instance/instancecmd"
	"skerry.internal/runnerd/internal/instance/instancestate"
)

const (
	// concurrentWalks lets small layers be measured while a large one is.
	concurrentWalks = 4
	// measureEvery limits how often MeasureIfOld walks a layer.
	measureEvery = 10 * time.Second
	// initsWait limits the time for asking the supervisors of new instances.
	initsWait = 3 * time.Second
)

// Refresh measures the layers that may have changed, of some agents or of all. It starts no
// further walk after the time limit.
func (t *Tracker) Refresh(ctx context.Context, limit time.Duration, agents ...string) {
	t.noteWork(ctx)
	t.measureChanged(ctx, limit, agents)
}

// noteWork adds to each measurement what the instance's processes have used.
func (t *Tracker) noteWork(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, initsWait)
	defer cancel()
	inits := map[*entry]int{}
	for _, s := range t.where(func(s state) bool { return s.record.Live() }) {
		if init := s.entry.Init(ctx); init != 0 {
			inits[s.entry] = init
		}
	}
	if len(inits) == 0 {
		return
	}
	scanned := time.Now()
	activity, withDevices := t.cfg.Disk.Activity(), instancecmd.WithDevices(t.cfg.Executions)
	for e, init := range inits {
		now := activity(init)
		t.mu.Lock()
		if e.init != init {
			e.init, e.activity = init, 0
		}
		e.last.worked += (now - e.activity).Abs()
		if now != e.activity || withDevices[e.Record().Status.Id] {
			e.active = time.Now()
		}
		e.activity, e.scanned = now, time.Now()
		if withDevices[e.Record().Status.Id] { // the second sandbox has its own init
			e.last.worked += watchEvery
		}
		if e.last.worked == 0 {
			e.last.idle = max(e.last.idle, scanned.Sub(e.last.at))
		}
		t.mu.Unlock()
	}
}

// IdleSince returns the instances whose processes are known not to have run since a time.
func (t *Tracker) IdleSince(ctx context.Context, since time.Time) map[string]bool {
	began, idle := time.Now(), map[string]bool{}
	t.noteWork(ctx)
	for _, s := range t.where(func(s state) bool { return !s.entry.scanned.Before(began) && s.entry.active.Before(since) }) {
		idle[s.record.Status.Id] = true
	}
	return idle
}

// urgency is 0 for a layer that cannot have changed. It favours those that have worked most,
// waited longest and are quickest to walk.
func (s state) urgency(now time.Time) float64 {
	worked := s.worked
	switch r := s.record; {
	case r.Deleting, !r.Created && (!r.Live() || r.Root().Method != layer.Copy):
		return 0
	case !r.Created, !r.Live() && s.at.Before(r.Status.Stopped.AsTime()): // a copy in flight, or the last writes
		worked += watchEvery
	}
	return worked.Seconds() * now.Sub(s.at).Seconds() / max(s.took, time.Millisecond).Seconds()
}

func (t *Tracker) measureChanged(ctx context.Context, limit time.Duration, agents []string) {
	now := time.Now()
	changed := t.where(func(s state) bool {
		return s.urgency(now) > 0 && (len(agents) == 0 || slices.Contains(agents, s.record.Status.Agent))
	})
	slices.SortFunc(changed, func(a, b state) int { return cmp.Compare(b.urgency(now), a.urgency(now)) })
	var walks errgroup.Group
	walks.SetLimit(concurrentWalks)
	for _, s := range changed {
		walks.Go(func() error {
			if time.Since(now) < limit {
				t.measure(ctx, s.entry, false)
			}
			return nil
		})
	}
	_ = walks.Wait() // none fails
}

// measure walks a layer. After a failure, the earlier size stays.
func (t *Tracker) measure(ctx context.Context, e *entry, stoppedForSize bool) {
	t.mu.Lock()
	before := e.state()
	now := measurement{created: before.created, at: time.Now(), written: t.written}
	t.mu.Unlock()
	size, err := t.cfg.Disk.Walk(ctx, before.record, e.Init(ctx))
	scratch := e.mounts.Measure(ctx)
	now.size, now.scratch = size, instancestate.Size{Bytes: scratch.Bytes, Entries: scratch.Inodes}
	now.took = time.Since(now.at)
	if ctx.Err() != nil || e.Record().Deleting {
		return
	}
	e.reporting.Lock()
	defer e.reporting.Unlock()
	t.mu.Lock()
	if last := e.state(); last.created == now.created && !now.at.Before(last.at) {
		if err != nil {
			t.cfg.Log.WarnContext(ctx, "instance not measured", "instance", last.record.Status.Id, "err", err)
			now.size = last.size
		}
		now.worked = max(last.worked-before.worked, 0)
		e.last = now
	}
	latest := e.state()
	t.mu.Unlock()
	if latest.created { // if the save fails, the next daemon measures it again
		_ = e.Apply(ctx, instancestate.Measured{Bytes: latest.size.Bytes, Used: latest.limited(), Limit: t.Limit(latest.record), StoppedForSize: stoppedForSize})
	}
}

// Measure updates the disk use in an instance's record.
func (t *Tracker) Measure(ctx context.Context, instance string) {
	if e := t.find(instance); e != nil {
		t.measure(ctx, e, false)
	}
}

// MeasureIfOld is Measure for a caller who may ask often. It takes a second at most.
func (t *Tracker) MeasureIfOld(ctx context.Context, instance string) {
	t.mu.Lock()
	e := t.byID[instance]
	due := e != nil && e.Record().Created && time.Since(e.asked) > measureEvery
	if due {
		e.asked = time.Now()
	}
	t.mu.Unlock()
	if due {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		t.measure(ctx, e, false)
	}
}
