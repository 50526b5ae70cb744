package npu

import (
	"bytes"
	"context"
	"encoding/json"
	"maps"
	"sync"
	"time"
)

// HealthConfig says how a Keeper treats busy and broken chips.
type HealthConfig struct {
	// Share allows leases of chips that outside processes use.
	Share bool
	// IdleMemory replaces Device.IdleMemory unless it is 0.
	IdleMemory int64
	// CheckBeforeLease reads the chips again before every lease.
	CheckBeforeLease bool
	// SkipExercise turns off the probe that uses the chip, and so the quarantine.
	SkipExercise bool
	// Origin identifies a process on a chip. lease is the chip's holder, or "". It must not block, and may be nil.
	Origin func(p Process, lease string) Origin
	// Reset resets a chip's card and returns when that can be used again. It may be nil.
	Reset func(ctx context.Context, d Device) error
	// ResetHost says that Reset affects all chips of the driver.
	ResetHost bool
	// ResetLimit replaces ResetTimeout unless it is 0.
	ResetLimit time.Duration
	// Codes replaces the actions of events, and of the codes for which a driver has none.
	Codes FaultTable
}

// HealthLedger is a Ledger that also stores quarantines and the incidents of leases.
type HealthLedger interface {
	// Health returns what SetHealth stored, or nothing.
	Health(ctx context.Context) ([]byte, error)
	SetHealth(ctx context.Context, state []byte) error
}

// chipHealth is the part of a chip's state that survives a restart.
type chipHealth struct {
	Quarantine *Fault `json:",omitempty"`
	// Suspect is set if it must pass the exercise before its next lease.
	Suspect bool `json:",omitempty"`
	Resets  int  `json:",omitempty"`
	// ResetUntil is the deadline of a reset in flight, whose command can outlive the daemon.
	ResetUntil time.Time `json:",omitzero"`
}

func (h *chipHealth) acquit() { h.Quarantine, h.Suspect, h.Resets = nil, false, 0 }

// leaseHealth outlives its lease, because the daemon can stop before it has recorded the result.
type leaseHealth struct {
	Incidents []Incident
	ended     time.Time
}

const keepIncidents = time.Hour

// healthBook is the stored state. Keeper.mu guards the maps.
type healthBook struct {
	Chips  map[DeviceID]*chipHealth `json:",omitempty"`
	Leases map[string]*leaseHealth  `json:",omitempty"`

	ledger HealthLedger // may be nil
	saving sync.Mutex   // is locked before Keeper.mu
	saved  []byte
}

func openHealthBook(ctx context.Context, ledger Ledger) (*healthBook, error) {
	b := &healthBook{Chips: map[DeviceID]*chipHealth{}, Leases: map[string]*leaseHealth{}, saved: []byte("{}")}
	if b.ledger, _ = ledger.(HealthLedger); b.ledger == nil {
		return b, nil
	}
	state, err := b.ledger.Health(ctx)
	if err != nil || len(state) == 0 {
		return b, err
	}
	b.saved = state
	return b, json.Unmarshal(state, b)
}

func (b *healthBook) chip(id DeviceID) *chipHealth {
	if b.Chips[id] == nil {
		b.Chips[id] = &chipHealth{}
	}
	return b.Chips[id]
}

// encode drops old incidents and leaves out healthy chips.
func (b *healthBook) encode(open map[string]Grant) ([]byte, error) {
	for id, l := range b.Leases {
		switch _, held := open[id]; {
		case held:
		case l.ended.IsZero():
			l.ended = time.Now()
		case time.Since(l.ended) > keepIncidents:
			delete(b.Leases, id)
		}
	}
	chips := maps.Clone(b.Chips)
	maps.DeleteFunc(chips, func(_ DeviceID, h *chipHealth) bool { return *h == chipHealth{} })
	return json.Marshal(&healthBook{Chips: chips, Leases: b.Leases})
}

// saveHealth writes only if the state has changed. mu is not held.
func (k *Keeper) saveHealth() error {
	b := k.book
	b.saving.Lock()
	defer b.saving.Unlock()
	k.mu.Lock()
	state, err := b.encode(k.queue.grants)
	k.mu.Unlock()
	if err != nil || b.ledger == nil || bytes.Equal(state, b.saved) {
		return err
	}
	if err := b.ledger.SetHealth(context.WithoutCancel(k.ctx), state); err != nil {
		return err
	}
	b.saved = state
	return nil
}
