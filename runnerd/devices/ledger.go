package devices

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"skerry.internal/npu"
	"skerry.internal/runnerd/journal"
)

// ledger implements npu.Ledger in the journal.
type ledger struct {
	journal *journal.Journal

	mu sync.Mutex // is held while the end of an instance's lease is committed
	// reported is the time up to which usage reports may have counted the instances' open leases.
	reported time.Time
}

const metaDrained = "devices_drained"

func (l *ledger) Begin(ctx context.Context, g npu.Grant) error {
	g.Devices = slices.Clone(g.Devices) // the keeper reads them
	for i := range g.Devices {
		g.Devices[i].Readings = npu.Readings{} // of that moment alone
	}
	body, err := json.Marshal(g)
	if err != nil {
		return fmt.Errorf("encode lease: %w", err)
	}
	r := g.Request
	return l.journal.BeginLease(ctx, journal.Lease{ID: r.ID, Agent: r.Agent, Workload: r.Workload, Devices: len(g.Devices), Began: g.At, Body: body})
}

// End extends an instance's lease to the latest usage report, which cannot be corrected.
func (l *ledger) End(ctx context.Context, id string, at time.Time) error {
	if strings.HasPrefix(id, "in_") {
		l.mu.Lock()
		defer l.mu.Unlock()
		if at.Before(l.reported) {
			at = l.reported
		}
	}
	return l.journal.EndLease(ctx, id, at)
}

// reportTime returns the current time. No instance's lease that is still open will end before it.
func (l *ledger) reportTime() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.reported = time.Now()
	return l.reported
}

func (l *ledger) Open(ctx context.Context) ([]npu.Grant, error) {
	bodies, err := l.journal.OpenLeases(ctx)
	if err != nil {
		return nil, err
	}
	all := make([]npu.Grant, len(bodies))
	for i, b := range bodies {
		if err := json.Unmarshal(b, &all[i]); err != nil {
			return nil, fmt.Errorf("read lease: %w", err)
		}
	}
	return all, nil
}

func (l *ledger) Drained(ctx context.Context) (ids []npu.DeviceID, err error) {
	text, err := l.journal.Meta(ctx, metaDrained)
	if err != nil || text == "" {
		return nil, err
	}
	return ids, json.Unmarshal([]byte(text), &ids)
}

func (l *ledger) SetDrained(ctx context.Context, ids []npu.DeviceID) error {
	b, err := json.Marshal(ids)
	if err != nil {
		return err
	}
	return l.journal.SetMeta(ctx, map[string]string{metaDrained: string(b)})
}

const metaHealth = "devices_health"

func (l *ledger) Health(ctx context.Context) ([]byte, error) {
	text, err := l.journal.Meta(ctx, metaHealth)
	return []byte(text), err
}

func (l *ledger) SetHealth(ctx context.Context, state []byte) error {
	return l.journal.SetMeta(ctx, map[string]string{metaHealth: string(state)})
}
