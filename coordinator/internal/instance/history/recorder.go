package history

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"skerry.internal/coordinator/internal/monitor/spoiled"
	"skerry.internal/internal/api/checkagent"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/api/instancerecord"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// maxPending limits the changes that wait for a disk that cannot be written.
const maxPending = 100_000

// Recorder collects the leader's changes, and writes them in batches.
type Recorder struct {
	db                *Database
	instances, faults *prometheus.CounterVec
	spoiled           *spoiled.Counter

	flushing sync.Mutex
	mu       sync.Mutex
	pending  []change
}

// NewRecorder registers the history's metrics.
func NewRecorder(db *Database, metrics promauto.Factory, hit *spoiled.Counter) *Recorder {
	r := &Recorder{db: db, spoiled: hit,
		instances: metrics.NewCounterVec(prometheus.CounterOpts{Name: "instances_total",
			Help: "Instances that were added to the history, by runner or pool. A start that no runner accepted has the runner (none)."}, []string{"runner"}),
		faults: metrics.NewCounterVec(prometheus.CounterOpts{Name: "instance_faults_total",
			Help: "Instances that a fault of the cluster has hit, by their first fault's cause and by runner or pool."}, []string{"cause", "runner"})}
	r.expect(spoiled.NoRunner)
	return r
}

// expect creates a runner's series, because a rate does not see the first event of a new one.
func (r *Recorder) expect(runner string) {
	r.instances.WithLabelValues(runner)
	for _, cause := range ending.Faults() {
		r.faults.WithLabelValues(cause, runner)
	}
}

// add reports whether the change was accepted.
func (r *Recorder) add(agent, id string, next func(*record) *record) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.pending) >= maxPending {
		return false
	}
	r.pending = append(r.pending, change{agent, id, next})
	return true
}

// Forget leaves a failed start out of all lists, because another instance takes its place.
func (r *Recorder) Forget(in *skerryv1.Instance) {
	update := instancerecord.ForHistory(in)
	update.Replaced = true
	r.add(in.Agent, in.Id, func(current *record) *record { return merge(current, update) })
}

// Flush writes the changes. After a failure, they remain.
func (r *Recorder) Flush(ctx context.Context) error {
	r.flushing.Lock()
	defer r.flushing.Unlock()
	r.mu.Lock()
	batch := slices.Clone(r.pending)
	r.mu.Unlock()
	if len(batch) == 0 {
		return nil
	}
	ctx = context.WithoutCancel(ctx)
	var versions [][2]*record
	err := r.db.write(ctx, func(t table) error {
		for _, c := range combine(batch) {
			before, after, err := t.apply(ctx, c)
			if err != nil {
				return err
			}
			versions = append(versions, [2]*record{before, after})
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, v := range versions {
		r.count(v[0], v[1])
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pending = slices.Delete(r.pending, 0, len(batch))
	return nil
}

// combine leaves one change for each record.
func combine(batch []change) (out []change) {
	index := map[[2]string]int{}
	for _, c := range batch {
		key := [2]string{c.agent, c.id}
		i, found := index[key]
		if !found {
			index[key], out = len(out), append(out, c)
			continue
		}
		first := out[i].next
		out[i].next = func(r *record) *record { return c.next(first(r)) }
	}
	return out
}

func (r *Recorder) count(before, after *record) {
	if after == nil || after.Replaced {
		return
	}
	runner := cmp.Or(after.Pool, after.Runner, spoiled.NoRunner)
	if before == nil {
		r.expect(runner)
		r.instances.WithLabelValues(runner).Inc()
	}
	if fault := faultOf(after); faultOf(before) == nil && ending.IsFault(fault.GetCause()) && !checkagent.Provoked(after.Agent, fault.Cause) {
		r.spoiled.Instance(after.Agent, fault.Cause, runner)
		r.faults.WithLabelValues(fault.Cause, runner).Inc()
	}
}
