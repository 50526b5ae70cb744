package protocol

import (
	"context"
	"errors"
	"sync"
	"time"

	"skerry.internal/client"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/base/retry"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// unknownLease stands for the timeout of a sandbox that the listener has not seen.
	unknownLease = 30 * time.Minute
	maxSightings = 1 << 15
)

// Monitor lets requests wait through outages, and finds and reports the cluster's faults.
type Monitor struct {
	API    *client.Client
	Faults *instanceio.Reporter

	mu   sync.Mutex
	seen map[string]sighting
}

type sighting struct {
	runner, run string
	expires     time.Time
}

// Saw makes a request's Monitor remember where an instance is, and when it expires. It accepts nil.
func Saw(ctx context.Context, in *skerryv1.Instance) {
	m, ok := ctx.Value(monitorKey{}).(*Monitor)
	if !ok || in.GetExpires() == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.seen == nil || len(m.seen) >= maxSightings {
		m.seen = map[string]sighting{}
	}
	m.seen[in.Id] = sighting{in.Runner, in.Spec.GetLabels()[ending.LabelRun], in.Expires.AsTime()}
}

// Forget is for an instance that its owner has deleted.
func (m *Monitor) Forget(instance string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.seen, instance)
}

// OfRun lists the instances of a wrapped command that it remembers.
func (m *Monitor) OfRun(run string) (instances []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, s := range m.seen {
		if s.run == run {
			instances = append(instances, id)
		}
	}
	return instances
}

func (m *Monitor) last(instance string) sighting {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.seen[instance]
}

// patience lasts until the sandbox expires. A client may have extended that through another listener,
// so Retry's own minimum still applies afterwards.
func (m *Monitor) patience(instance string) time.Duration {
	switch expires := m.last(instance).expires; {
	case expires.IsZero():
		return unknownLease
	case time.Now().Before(expires):
		return retry.Forever
	}
	return 0
}

type monitorKey struct{}

// Watch returns the context for a request about an instance, which may be "". The caller calls done at its end.
func (m *Monitor) Watch(ctx context.Context, instance string) (_ context.Context, done func()) {
	patience := &instanceio.Patience{Limit: func() time.Duration { return m.patience(instance) }}
	return context.WithValue(patience.Apply(ctx), monitorKey{}, m), func() {
		if err := patience.Outage(); err != nil && instance != "" {
			m.Faults.Report(ctx, instance, &instanceio.Fault{Cause: ending.Unreachable, Detail: Describe(err).Message})
		}
	}
}

// Ended returns the fault that has ended a sandbox, and reports it. It returns nil if there is none.
func (m *Monitor) Ended(ctx context.Context, instance string) *instanceio.Fault {
	last := m.last(instance)
	expired := !last.expires.IsZero() && time.Now().After(last.expires)
	if expired {
		last.runner = "" // it may have left since
	}
	fault := instanceio.FindFault(ctx, m.API, instance, last.runner)
	if fault == nil && expired && instanceio.PatienceOf(ctx).Delayed() {
		fault = &instanceio.Fault{Cause: ending.Unreachable, Detail: "the sandbox reached its timeout while the listener could not reach it"}
	}
	if fault != nil {
		m.Faults.Report(ctx, instance, fault)
	}
	return fault
}

// Blame replaces the error of a call into a sandbox with the fault behind it, if any, and reports that.
// The SDKs would take a sandbox that does not run for one that has reached its own timeout.
func Blame(ctx context.Context, err error) error {
	m, ok := ctx.Value(monitorKey{}).(*Monitor)
	if !ok || err == nil {
		return err
	}
	instance := SandboxOf(ctx).Instance
	if outage := instanceio.PatienceOf(ctx).Outage(); outage != nil {
		err = &instanceio.Fault{Cause: ending.Unreachable, Detail: Describe(outage).Message}
	}
	if fault, ok := errors.AsType[*instanceio.Fault](err); ok {
		m.Faults.Report(ctx, instance, fault)
		return fault
	}
	if InSandbox(err).notRunning {
		if fault := m.Ended(ctx, instance); fault != nil {
			return fault
		}
	}
	return err
}
