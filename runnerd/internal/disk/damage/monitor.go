// Package damage is the runner's side of repairing its store. It works out what known
// damage affects, stores files again that are still on disk, and exchanges single
// objects with other runners when the coordinator asks for that.
package damage

import (
	"context"
	"log/slog"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"skerry.internal/cas"
	"skerry.internal/envmgr"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/environments"
)

const (
	// While damage remains, a survey is repeated to notice that the content was stored
	// again or deleted. The pause is at least minPause, and keeps surveys to 1% of the time.
	minPause    = 5 * time.Second
	pauseFactor = 100
)

// Monitor keeps the report of a store's damage up to date.
type Monitor struct {
	store    *cas.Store
	owners   Owners
	log      *slog.Logger
	gauge    prometheus.Gauge
	revision atomic.Uint64
	turn     chan struct{} // held during a survey; guards last
	last     report

	cancel context.CancelFunc
	done   sync.WaitGroup
}

type report struct {
	cas.DamageReport
	copies   []*skerryv1.DamagedCopy
	revision uint64
	events   int64 // the store's count when the survey began
	expires  time.Time
}

// Start monitors a store until Close.
func Start(store *cas.Store, owners Owners, log *slog.Logger, reg prometheus.Registerer) *Monitor {
	ctx, cancel := context.WithCancel(context.Background())
	m := &Monitor{store: store, owners: owners, log: log, turn: make(chan struct{}, 1), cancel: cancel,
		gauge: promauto.With(reg).NewGauge(prometheus.GaugeOpts{Name: "skerry_runner_store_damaged_objects",
			Help: "Objects that are needed, known to be damaged or missing, and not repaired yet."})}
	m.done.Go(func() { m.run(ctx) })
	return m
}

// Close stops the monitor and waits for it.
func (m *Monitor) Close() {
	m.cancel()
	m.done.Wait()
}

// Revision changes whenever the report does. It is 0 if nothing is damaged.
func (m *Monitor) Revision() uint64 { return m.revision.Load() }

func (m *Monitor) run(ctx context.Context) {
	var tried []cas.Ref
	for pause := time.Duration(0); ; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		pause = time.Second
		r, err := m.report(ctx, false)
		if err == nil && anyNew(r.Objects, tried) && m.storeAgain(ctx, r.Roots) {
			_, err = m.report(ctx, true)
		}
		if tried = r.Objects; err != nil && ctx.Err() == nil {
			m.log.Error("cannot tell what the store's damage affects", "err", err)
			pause = time.Minute
		}
	}
}

func anyNew(now, before []cas.Ref) bool {
	if slices.Equal(now, before) {
		return false
	}
	known := make(map[cas.Ref]bool, len(before))
	for _, r := range before {
		known[r] = true
	}
	return slices.ContainsFunc(now, func(r cas.Ref) bool { return !known[r] })
}

// report surveys the store if force is set or the last report may be out of date.
func (m *Monitor) report(ctx context.Context, force bool) (report, error) {
	select {
	case m.turn <- struct{}{}:
		defer func() { <-m.turn }()
	case <-ctx.Done():
		return report{}, ctx.Err()
	}
	now, began := report{events: m.store.DamageEvents(), revision: m.last.revision}, time.Now()
	if !force && !m.store.Sound() && now.events == m.last.events && began.Before(m.last.expires) {
		return m.last, nil
	}
	var err error
	if now.DamageReport, err = m.store.SurveyDamage(ctx); err == nil && m.recommitRevisions(ctx, now.Roots) {
		now.DamageReport, err = m.store.SurveyDamage(ctx)
	}
	if err != nil {
		return m.last, err
	}
	if now.copies, err = m.owners.copies(ctx, m.store, now.Roots); err != nil {
		return m.last, err
	}
	now.expires = time.Now().Add(max(minPause, pauseFactor*time.Since(began)))
	if !slices.Equal(now.Objects, m.last.Objects) || !slices.Equal(now.Roots, m.last.Roots) {
		now.revision = m.announce(now.DamageReport)
	}
	m.last = now
	return now, nil
}

// announce publishes a changed report and returns its revision.
func (m *Monitor) announce(r cas.DamageReport) (revision uint64) {
	const logged = 20
	for _, root := range r.Roots[:min(len(r.Roots), logged)] {
		m.log.Error("damaged objects are needed", "by", root.Name, "path", root.Path, "history_only", root.HistoryOnly, "objects", len(r.Objects))
	}
	if len(r.Objects) > 0 {
		revision = uint64(time.Now().UnixNano()) // differs across restarts
	} else {
		m.log.Info("no damaged object is needed any more")
	}
	m.gauge.Set(float64(len(r.Objects)))
	m.revision.Store(revision)
	m.owners.Images.Maintain()
	return revision
}

// storeAgain reads the directories of damaged heads into the store, which replaces the
// damaged objects whose content is still there. It reports whether it read any.
func (m *Monitor) storeAgain(ctx context.Context, roots []cas.DamagedRoot) (read bool) {
	for _, root := range roots {
		if !root.Head || root.Path == "" {
			continue
		}
		dir, err := os.Open(m.owners.directory(root.Name))
		if err != nil {
			continue // it has no directory
		}
		if _, err := m.store.Snapshot(ctx, dir, cas.SnapshotOptions{}); err != nil && ctx.Err() == nil {
			m.log.Warn("cannot store damaged files again", "head", root.Name, "err", err)
		}
		read, _ = true, dir.Close()
	}
	return read
}

// recommitRevisions replaces the damaged commits of ready revisions whose files are intact.
// No other runner has those commits, and only the tree matters. It reports whether it did.
func (m *Monitor) recommitRevisions(ctx context.Context, roots []cas.DamagedRoot) (replaced bool) {
	for _, root := range roots {
		if !root.Head || !isRevision(root.Name) || root.Path != "" && !root.HistoryOnly {
			continue
		}
		rev, err := environments.Records{Journal: m.owners.Journal}.Revision(ctx, root.Name)
		if err != nil || rev.State != envmgr.Ready {
			continue
		}
		if err := m.store.ReplaceHistory(ctx, rev.ID, cas.TreeStats{Files: rev.Files, Bytes: rev.Bytes}); err != nil {
			m.log.Warn("cannot replace the damaged commit of a revision", "revision", rev.ID, "err", err)
			continue
		}
		replaced = true
	}
	return replaced
}
