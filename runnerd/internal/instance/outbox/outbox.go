// Package outbox holds the records of a runner's instances for the coordinators' history.
//
// It is in memory, so that it also reports a disk that has failed. The journal restores the records
// of instances that exist, and a file those of deleted ones. That file is not synced: after a power
// loss, the coordinator notices which instances are missing.
package outbox

import (
	"cmp"
	"crypto/rand"
	"maps"
	"slices"
	"sync"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	pageSize = 200
	// maxRetired limits the records of deleted instances, which an older coordinator never takes.
	maxRetired = 20_000
	// keepTaken lets the other coordinators copy a record, or a new leader take it again.
	keepTaken = 30 * time.Second
)

// Outbox is safe for concurrent use.
type Outbox struct {
	log  string
	file file

	mu      sync.Mutex
	last    uint64
	entries map[string]*entry
	// retired are the entries of deleted instances, oldest first.
	retired []*entry
}

type entry struct {
	record   *skerryv1.InstanceRecord
	position uint64
	// taken is when a cursor first passed a retired entry.
	taken time.Time
}

// Open reads what an earlier daemon has left in a file.
func Open(path string) *Outbox {
	o := &Outbox{log: rand.Text(), file: file{path: path}, entries: map[string]*entry{}}
	for _, r := range o.file.read() {
		o.Put(r)
		o.retire(r.Id)
	}
	return o
}

// Put adds or replaces a record, which must not change afterwards. It does not block.
func (o *Outbox) Put(r *skerryv1.InstanceRecord) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.last++
	o.entries[r.Id] = &entry{record: r, position: o.last}
}

// Retire keeps the record of a deleted instance until it is taken. After an error, it is only in memory.
func (o *Outbox) Retire(id string) error {
	r := o.retire(id)
	if r == nil {
		return nil
	}
	return o.file.add(r, o.retiredRecords)
}

func (o *Outbox) retire(id string) *skerryv1.InstanceRecord {
	o.mu.Lock()
	defer o.mu.Unlock()
	e := o.entries[id]
	if e == nil {
		return nil
	}
	o.retired = append(o.retired, e)
	if len(o.retired) > maxRetired {
		o.dropOldest()
	}
	return e.record
}

// dropOldest needs mu.
func (o *Outbox) dropOldest() {
	if e := o.retired[0]; o.entries[e.record.Id] == e { // unless the instance has moved back
		delete(o.entries, e.record.Id)
	}
	o.retired[0], o.retired = nil, o.retired[1:]
}

func (o *Outbox) retiredRecords() (all []*skerryv1.InstanceRecord) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, e := range o.retired {
		all = append(all, e.record)
	}
	return all
}

// Erase forgets an agent's deleted instances.
func (o *Outbox) Erase(agent string) error {
	o.mu.Lock()
	o.retired = slices.DeleteFunc(o.retired, func(e *entry) bool { return e.record.Agent == agent })
	maps.DeleteFunc(o.entries, func(_ string, e *entry) bool { return e.record.Agent == agent })
	o.mu.Unlock()
	return o.file.replace(o.retiredRecords)
}

// Take returns the records that have changed since a cursor, which may be nil.
func (o *Outbox) Take(after *skerryv1.HistoryCursor) *skerryv1.HistoryPage {
	next := &skerryv1.HistoryCursor{Log: o.log}
	if after.GetLog() == o.log {
		next.Position = after.Position
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.acknowledge(next.Position)
	changed := slices.DeleteFunc(slices.Collect(maps.Values(o.entries)), func(e *entry) bool { return e.position <= next.Position })
	slices.SortFunc(changed, func(a, b *entry) int { return cmp.Compare(a.position, b.position) })
	page := &skerryv1.HistoryPage{Next: next, More: len(changed) > pageSize}
	for _, e := range changed[:min(len(changed), pageSize)] {
		page.Records, next.Position = append(page.Records, e.record), e.position
	}
	return page
}

// acknowledge needs mu.
func (o *Outbox) acknowledge(position uint64) {
	now := time.Now()
	for _, e := range o.retired {
		switch {
		case e.position > position: // perhaps for a new leader
			e.taken = time.Time{}
		case e.taken.IsZero():
			e.taken = now
		}
	}
	for len(o.retired) > 0 && !o.retired[0].taken.IsZero() && now.Sub(o.retired[0].taken) > keepTaken {
		o.dropOldest()
	}
}
