package images

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"

	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/fleet/links"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Named is the image that got a name last, and the runners on which the name means that image.
type Named struct {
	*skerryv1.ImageName
	// Holders have all of it.
	Holders []string
	key     ownedName
	// outdated are the runners on which it means an older image, or an incomplete one.
	outdated []string
}

// with adds what the name means on one more runner.
func (n Named) with(runner string, key ownedName, there *skerryv1.ImageName) Named {
	switch order := there.GetGiven().AsTime().Compare(n.GetGiven().AsTime()); {
	case n.ImageName == nil || order > 0:
		return Named{ImageName: there, key: key, Holders: []string{runner}, outdated: append(n.outdated, n.Holders...)}
	case order == 0:
		n.Holders = append(n.Holders, runner)
	default:
		n.outdated = append(n.outdated, runner)
	}
	return n
}

// ownedName is a normalized name of one agent.
type ownedName struct{ agent, name string }

func keyOf(n *skerryv1.ImageName) ownedName { return ownedName{n.GetAgent(), normalized(n.GetName())} }

// runnerNames is one runner's list.
type runnerNames struct {
	number uint32
	names  map[ownedName]*skerryv1.ImageName
	// byImage has the keys of names, by owner and image ID.
	byImage map[ownedName][]ownedName
	// incomplete has the keys of byImage whose image is borrowed.
	incomplete map[ownedName]bool
	// expired: the leader's term has ended, so the list ends with its link.
	connected, expired bool
}

// update reports whether a name was affected.
func (r *runnerNames) update(images []*skerryv1.IndexedImage) (changed bool) {
	for _, m := range images { // first, because a name can move between them
		image := ownedName{m.GetAgent(), m.GetId()}
		for _, key := range r.byImage[image] {
			delete(r.names, key)
			changed = true
		}
		delete(r.byImage, image)
		delete(r.incomplete, image)
	}
	for _, m := range images {
		for _, n := range m.GetNames() {
			if m.GetAgent() == "" || n.GetCache() {
				continue
			}
			image, key := ownedName{m.GetAgent(), m.GetId()}, ownedName{m.GetAgent(), n.GetNormalized()}
			r.names[key] = &skerryv1.ImageName{Agent: m.GetAgent(), Name: n.GetText(), ImageId: m.GetId(), Architecture: m.GetArchitecture(), Given: n.GetGiven()}
			r.byImage[image] = append(r.byImage[image], key)
			if m.GetLoan() != nil {
				r.incomplete[image] = true
			}
			changed = true
		}
	}
	return changed
}

func (r *runnerNames) borrows(n *skerryv1.ImageName) bool {
	return r.incomplete[ownedName{n.GetAgent(), n.GetImageId()}]
}

// Names has the names that keep agents' images from eviction. It keeps the last list of a runner
// that has disconnected.
type Names struct {
	store  statestore.Store
	damage *links.Damage

	mu       sync.Mutex
	byRunner map[string]*runnerNames
	// absent has the names on disconnected runners, by name and runner.
	absent map[ownedName]map[string]*skerryv1.ImageName
	// merged caches All. It is nil after a change.
	merged []Named
}

func newNames(store statestore.Store, damage *links.Damage) *Names {
	return &Names{store: store, damage: damage, byRunner: map[string]*runnerNames{}, absent: map[ownedName]map[string]*skerryv1.ImageName{}}
}

func (x *Names) connect(l *links.Link, images []*skerryv1.IndexedImage) {
	list := &runnerNames{number: l.Number, connected: true, names: map[ownedName]*skerryv1.ImageName{}, byImage: map[ownedName][]ownedName{},
		incomplete: map[ownedName]bool{}}
	list.update(images)
	x.mu.Lock()
	defer x.mu.Unlock()
	x.remove(l.Name)
	x.byRunner[l.Name] = list
}

func (x *Names) update(runner string, images []*skerryv1.IndexedImage) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if list := x.byRunner[runner]; list != nil && list.update(images) {
		x.merged = nil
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
	for key, n := range list.names {
		if !list.borrows(n) {
			put(x.absent, key, runner, n)
		}
	}
}

func (x *Names) forget(runner string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.remove(runner)
}

// remove needs mu.
func (x *Names) remove(runner string) {
	if list := x.byRunner[runner]; list != nil {
		for key := range list.names {
			drop(x.absent, key, runner)
		}
	}
	delete(x.byRunner, runner)
	x.merged = nil
}

// endTerm forgets the lists, which would be outdated in a later term.
func (x *Names) endTerm() {
	x.mu.Lock()
	defer x.mu.Unlock()
	for runner, list := range x.byRunner {
		list.expired = true
		if !list.connected {
			x.remove(runner)
		}
	}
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

func (x *Names) has(runner string, key ownedName) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	list := x.of(runner)
	return list != nil && list.names[key] != nil
}

// ofImage returns the names of an agent's image on a runner.
func (x *Names) ofImage(runner, agent, id string) (names []*skerryv1.ImageName) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if list := x.of(runner); list != nil {
		for _, key := range list.byImage[ownedName{agent, id}] {
			names = append(names, list.names[key])
		}
	}
	return names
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
	if x.merged == nil {
		x.merged = mergeNames(x.byRunner)
	}
	return x.merged
}

// unreachable returns what a name means on the disconnected runners.
func (x *Names) unreachable(key ownedName) (named Named) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for runner, n := range x.absent[key] {
		if x.of(runner) != nil {
			named = named.with(runner, key, n)
		}
	}
	return named
}

func mergeNames(byRunner map[string]*runnerNames) []Named {
	latest := map[ownedName]Named{}
	for _, runner := range slices.Sorted(maps.Keys(byRunner)) {
		for key, n := range byRunner[runner].names {
			named := latest[key].with(runner, key, n)
			if last := len(named.Holders) - 1; last >= 0 && named.Holders[last] == runner && byRunner[runner].borrows(n) {
				named.Holders, named.outdated = named.Holders[:last], append(named.outdated, runner)
			}
			latest[key] = named
		}
	}
	return slices.SortedFunc(maps.Values(latest), byKey)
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
	deleted := deletedNames(x.store)
	for _, n := range x.All() {
		elsewhere := func(other string) bool { return other != runner && x.durable(n, other) && keeps(other) }
		if slices.Contains(n.Holders, runner) && !slices.ContainsFunc(n.Holders, elsewhere) && !deleted(n.ImageName) {
			only = append(only, n.ImageName)
		}
	}
	return only
}
