package images

import (
	"cmp"
	"slices"
	"strings"
	"sync"

	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Named is the image that a name means, and the runners that keep it under that name. A deleted name has no image ID.
type Named struct {
	*skerryv1.ImageName
	// Holders have all of it.
	Holders []string
	key     ownedName
	// outdated are the runners on which it means another image, or an incomplete one.
	outdated []string
	// unrecorded is the record that the state still lacks, or nil.
	unrecorded *raftlogv1.ImageName
}

// ownedName is a normalized name of one agent.
type ownedName struct{ agent, name string }

func keyOf(n *skerryv1.ImageName) ownedName { return ownedName{n.GetAgent(), normalized(n.GetName())} }

// runnerNames is one runner's list.
type runnerNames struct {
	number uint32
	// byImage has the names of each image, by owner and ID.
	byImage map[ownedName][]ownedName
	// expired: the leader's term has ended, so the list ends with its link.
	connected, expired bool
}

// nameCopy is a name on one runner, where it keeps the image from eviction.
type nameCopy struct {
	*skerryv1.ImageName
	incomplete bool
	// report is the number of the report in which the image got the name.
	report uint64
}

// Names resolves agents' names, and knows which runners keep an image under each. It keeps the last list
// of a runner that has disconnected.
type Names struct {
	store  statestore.Store
	damage *links.Damage

	mu       sync.Mutex
	byRunner map[string]*runnerNames
	// copies is keyed by name and runner.
	copies  map[ownedName]map[string]nameCopy
	reports uint64
	// all caches All, and is nil after a change. lineage is that of the state from which it was made.
	all     []Named
	lineage string
}

func newNames(store statestore.Store, damage *links.Damage) *Names {
	return &Names{store: store, damage: damage, byRunner: map[string]*runnerNames{}, copies: map[ownedName]map[string]nameCopy{}}
}

func (x *Names) connect(l *links.Link, images []*skerryv1.IndexedImage) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.remove(l.Name)
	x.byRunner[l.Name] = &runnerNames{number: l.Number, connected: true, byImage: map[ownedName][]ownedName{}}
	x.apply(l.Name, images)
}

func (x *Names) update(runner string, images []*skerryv1.IndexedImage) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.byRunner[runner] != nil {
		x.apply(runner, images)
	}
}

// apply needs mu.
func (x *Names) apply(runner string, images []*skerryv1.IndexedImage) {
	list, before := x.byRunner[runner], map[ownedName]nameCopy{}
	x.reports++
	for _, m := range images { // first, because a name can move between them
		image := ownedName{m.GetAgent(), m.GetId()}
		for _, key := range list.byImage[image] {
			before[key] = x.copies[key][runner]
			drop(x.copies, key, runner)
			x.all = nil
		}
		delete(list.byImage, image)
	}
	for _, m := range images {
		for _, n := range m.GetNames() {
			if m.GetAgent() == "" || n.GetCache() {
				continue
			}
			image, key := ownedName{m.GetAgent(), m.GetId()}, ownedName{m.GetAgent(), n.GetNormalized()}
			name := &skerryv1.ImageName{Agent: m.GetAgent(), Name: n.GetText(), ImageId: m.GetId(), Architecture: m.GetArchitecture(), Given: n.GetGiven()}
			report := x.reports
			if old := before[key]; old.GetImageId() == m.GetId() && old.GetGiven().AsTime().Equal(n.GetGiven().AsTime()) {
				report = old.report
			}
			put(x.copies, key, runner, nameCopy{name, m.GetLoan() != nil, report})
			list.byImage[image] = append(list.byImage[image], key)
			x.all = nil
		}
	}
}

func (x *Names) disconnect(runner string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	list := x.byRunner[runner]
	if list == nil || list.expired {
		x.remove(runner)
		return
	}
	list.connected = false
}

func (x *Names) forget(runner string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.remove(runner)
}

// remove needs mu.
func (x *Names) remove(runner string) {
	if list := x.byRunner[runner]; list != nil {
		for _, keys := range list.byImage {
			for _, key := range keys {
				drop(x.copies, key, runner)
			}
		}
	}
	delete(x.byRunner, runner)
	x.all = nil
}

// endTerm forgets the lists, which would be outdated in a later term.
func (x *Names) endTerm() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.all = nil
	for runner, list := range x.byRunner {
		list.expired = true
		if !list.connected {
			x.remove(runner)
		}
	}
}

// recordsChanged must follow a change of the state's names.
func (x *Names) recordsChanged() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.all = nil
}

// of needs mu. It returns nil for a runner that has sent no list, or was removed since.
func (x *Names) of(runner string) *runnerNames {
	if list := x.byRunner[runner]; list != nil && list.number == x.store.Read().Runner(runner).GetNumber() {
		return list
	}
	return nil
}

// Knows reports whether there is a list from a runner.
func (x *Names) Knows(runner string) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.of(runner) != nil
}

// on returns a runner's copy of a name. It is zero if the runner has none.
func (x *Names) on(runner string, key ownedName) nameCopy {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.of(runner) == nil {
		return nameCopy{}
	}
	return x.copies[key][runner]
}

func (x *Names) lastReport() uint64 {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.reports
}

// keeps reports whether a runner's list has an agent's image under any name.
func (x *Names) keeps(runner, agent, id string) bool { return len(x.keptAs(runner, agent, id)) > 0 }

// keptAs returns the names that an agent's image has in a runner's list.
func (x *Names) keptAs(runner, agent, id string) []ownedName {
	x.mu.Lock()
	defer x.mu.Unlock()
	if list := x.of(runner); list != nil {
		return slices.Clone(list.byImage[ownedName{agent, id}])
	}
	return nil
}

// namesOfImage returns the normalized names that an agent's image has in the state or on any runner.
func (x *Names) namesOfImage(agent, id string) (names []string) {
	for _, r := range x.store.Read().NamesOfImage(agent, id) {
		names = append(names, r.GetName())
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, list := range x.byRunner {
		for _, key := range list.byImage[ownedName{agent, id}] {
			names = append(names, key.name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// resolve returns the record of a name, or nil. The caller must not change it.
func (x *Names) resolve(key ownedName) *raftlogv1.ImageName {
	if key.agent == "" || isID(key.name) {
		return nil
	}
	record := x.store.Read().ImageName(key.agent, key.name, "")
	if isFinal(record) { // most starts need no lock
		return record
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	return cmp.Or(x.toImport(key, record, deletedNames(x.store)), record)
}

// isFinal reports whether a record exists, and no runner's copy can replace it.
func isFinal(record *raftlogv1.ImageName) bool {
	return record != nil && record.GetImportsUntil() == nil
}

// toImport needs mu. It returns the latest of the runners' copies of a name if that must replace the record, which may be nil.
func (x *Names) toImport(key ownedName, record *raftlogv1.ImageName, deleted func(*skerryv1.ImageName) bool) (latest *raftlogv1.ImageName) {
	if isFinal(record) {
		return nil
	}
	until := record.GetImportsUntil()
	for runner, n := range x.copies[key] {
		given := n.GetGiven().AsTime()
		later := given.After(cmp.Or(latest, record).GetChanged().AsTime())
		inTime := until == nil || given.Before(until.AsTime())
		if later && inTime && x.of(runner) != nil && !deleted(n.ImageName) {
			latest = &raftlogv1.ImageName{Agent: key.agent, Name: key.name, Text: n.GetName(), ImageId: n.GetImageId(), Architecture: n.GetArchitecture(), Changed: n.GetGiven()}
		}
	}
	return latest
}

// All returns the names in order. The caller must not change the result.
func (x *Names) All() []Named {
	x.mu.Lock()
	defer x.mu.Unlock()
	for runner := range x.byRunner {
		if x.of(runner) == nil {
			x.remove(runner)
		}
	}
	view := x.store.Read()
	if lineage := view.Cluster().GetLineage(); x.all == nil || lineage != x.lineage {
		x.all, x.lineage = x.list(view), lineage
	}
	return x.all
}

// list needs mu.
func (x *Names) list(view state.Reader) []Named {
	records := make(map[ownedName]*raftlogv1.ImageName, len(x.copies))
	for key := range x.copies {
		records[key] = nil
	}
	for _, r := range view.ImageNames() {
		if r.GetAgent() != "" {
			records[ownedName{r.GetAgent(), r.GetName()}] = r
		}
	}
	all, deleted := make([]Named, 0, len(records)), deletedNames(x.store)
	for key, record := range records {
		unrecorded := x.toImport(key, record, deleted)
		r := cmp.Or(unrecorded, record)
		if r == nil {
			continue
		}
		named := Named{key: key, unrecorded: unrecorded,
			ImageName: &skerryv1.ImageName{Agent: key.agent, Name: r.GetText(), ImageId: r.GetImageId(), Architecture: r.GetArchitecture(), Given: r.GetChanged()}}
		for runner, n := range x.copies[key] {
			if n.GetImageId() == r.GetImageId() && !n.incomplete {
				named.Holders = append(named.Holders, runner)
			} else {
				named.outdated = append(named.outdated, runner)
			}
		}
		slices.Sort(named.Holders)
		all = append(all, named)
	}
	slices.SortFunc(all, byKey)
	return all
}

func byKey(a, b Named) int {
	return cmp.Or(strings.Compare(a.key.agent, b.key.agent), strings.Compare(a.key.name, b.key.name))
}

// durable is false for a copy that is damaged or on a pilot.
func (x *Names) durable(n Named, runner string) bool {
	id := strings.TrimPrefix(n.GetImageId(), "sha256:") + ":" + n.GetAgent()
	return x.store.Read().Pilot(runner) == nil && x.damage.Of(runner, skerryv1.CopyImage, id) == nil
}

// OnlyOn returns the names that a runner has, and no other for which keeps is true.
func (x *Names) OnlyOn(runner string, keeps func(other string) bool) (only []*skerryv1.ImageName) {
	for _, n := range x.All() {
		elsewhere := func(other string) bool { return other != runner && x.durable(n, other) && keeps(other) }
		if slices.Contains(n.Holders, runner) && !slices.ContainsFunc(n.Holders, elsewhere) {
			only = append(only, n.ImageName)
		}
	}
	return only
}
