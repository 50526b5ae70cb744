package images

import (
	"cmp"
	"iter"
	"slices"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// sampleSize is how many runners with an image or a layer a lookup returns.
	sampleSize = 8
	// maxOffers is how many sources or pullers are compared.
	maxOffers = 32
	// sampledLayers is how many of an image's largest layers lead placement to runners.
	sampledLayers = 4
)

// sample yields up to n elements. A map's order is random, so they differ between calls.
func sample[K comparable, V any](m map[K]V, n int) iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		left := n
		for key, value := range m {
			if left == 0 || !yield(key, value) {
				return
			}
			left--
		}
	}
}

// Locate finds an image of the agent or a registry. The result covers the given runners, those of
// older, and a sample of the others, so its cost does not depend on the size of the cluster.
func (x *Index) Locate(agent, ref string, older Responses, runners ...string) Location {
	written := normalized(ref)
	record := x.resolve(agent, written)
	name := cmp.Or(record.GetImageId(), written)
	if record != nil && record.GetImageId() == "" { // a runner may still have the deleted name
		agent = ""
	}
	x.mu.RLock()
	defer x.mu.RUnlock()
	meanings := x.catalog.meaningsOf(agent, name)
	var seen []sighting
	see := func(inv *inventory) {
		for _, m := range meanings {
			found, ok := m.copies[inv]
			// An incomplete copy gets a further name by borrowing again, because a tag would complete it.
			if !ok || found.image.incomplete && !found.image.hasName(written) {
				continue
			}
			seen = append(seen, sighting{inv.link.Name, found.image, m.given})
			if found.image.agent != "" { // it hides the registry's variants
				return
			}
		}
	}
	for _, m := range meanings {
		for inv := range sample(m.copies, sampleSize) {
			see(inv)
		}
		if len(m.whole) < len(m.copies) { // many borrowers must not hide their lenders
			for inv := range sample(m.whole, sampleSize) {
				see(inv)
			}
		}
	}
	for _, runner := range runners {
		see(x.runners[runner])
	}
	for _, s := range older.seen {
		if x.unindexed[s.runner] != nil && (s.image.agent == "" || s.image.agent == agent) {
			seen = append(seen, s)
		}
	}
	at := newest(name, x.withoutSuperseded(name, seen))
	at.older = older
	return at
}

func (img *indexedImage) hasName(name string) bool {
	return slices.ContainsFunc(img.names, func(n indexedName) bool { return n.name == name })
}

// hasMoved reports whether a name now means another image. Without a record, as for a build's cache, a runner
// that passes the test must have given it to another.
func (x *Index) hasMoved(from *skerryv1.Image, n indexedName, test func(runner string) bool) bool {
	if record := x.resolve(from.GetAgent(), n.name); record != nil {
		return record.GetImageId() != from.GetId()
	}
	if from.GetAgent() == "" && x.superseded(n.name, from.GetArchitecture(), from.GetId(), n.given) {
		return true
	}
	x.mu.RLock()
	defer x.mu.RUnlock()
	for id, m := range x.catalog.meanings[ownedName{from.GetAgent(), n.name}] {
		if id == from.GetId() {
			continue
		}
		for inv, other := range m.copies {
			replaces := from.GetAgent() != "" || other.image.architecture == from.GetArchitecture()
			if replaces && other.given.After(n.given) && test(inv.link.Name) {
				return true
			}
		}
	}
	return false
}

// Near returns some runners that have the image or one of its largest layers.
func (x *Index) Near(at Location) (runners []string) {
	for runner := range sample(at.Holders, 2*sampleSize) {
		runners = append(runners, runner)
	}
	x.mu.RLock()
	defer x.mu.RUnlock()
	for _, img := range at.current {
		layers := slices.DeleteFunc(slices.Clone(img.layers), func(l layer) bool { return x.catalog.offered[l] == nil })
		slices.SortFunc(layers, largestFirst)
		for _, l := range layers[:min(len(layers), sampledLayers)] {
			for inv := range sample(x.catalog.offered[l], sampleSize/sampledLayers) {
				runners = append(runners, inv.link.Name)
			}
		}
	}
	return runners
}

func largestFirst(a, b layer) int { return cmp.Compare(b.Value().size, a.Value().size) }

// Lacks returns the size of the image's layers that a runner does not have. It is 0 if they are not known.
func (x *Index) Lacks(at Location, runner, architecture string) (bytes int64) {
	img := at.current[architecture]
	if img == nil || at.Holds(runner, architecture) && !at.Incomplete[runner] {
		return 0
	}
	x.mu.RLock()
	defer x.mu.RUnlock()
	inv := x.runners[runner]
	for _, l := range img.layers {
		if inv == nil || inv.layers[l].uses == 0 {
			bytes += l.Value().size
		}
	}
	return bytes
}

// Borrows reports whether a runner that lacks some bytes of the image would load it on demand.
func (x *Index) Borrows(at Location, runner, architecture string, lacks int64) bool {
	img := at.imageFor(architecture)
	x.mu.RLock()
	defer x.mu.RUnlock()
	inv := x.runners[runner]
	if img == nil || inv == nil || inv.borrowsFrom <= 0 || lacks < inv.borrowsFrom {
		return false
	}
	for holder, held := range sample(x.catalog.wholeCopies(ownedName{img.agent, at.name}, img.id), maxOffers) {
		if holder.lends && !held.archives {
			return true
		}
	}
	return false
}

// lends reports whether a connected runner serves ImageLoanService.
func (x *Index) lends(runner string) bool {
	x.mu.RLock()
	defer x.mu.RUnlock()
	inv := x.runners[runner]
	return inv != nil && inv.lends
}

// lenders returns some runners that can lend an image, and on which it has a name of one of the owners.
// It adds the connected ones of former, which may have a deleted copy.
func (x *Index) lenders(owners []string, name, id string, former ...string) (offers []offer) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	add := func(inv *inventory) {
		if inv != nil && inv.lends && !slices.ContainsFunc(offers, func(o offer) bool { return o.link == inv.link }) {
			offers = append(offers, offer{link: inv.link, peer: inv.peer})
		}
	}
	for _, runner := range former {
		add(x.runners[runner])
	}
	for _, owner := range owners {
		for inv, held := range sample(x.catalog.wholeCopies(ownedName{owner, name}, id), maxOffers) {
			if !held.archives {
				add(inv)
			}
		}
	}
	return offers
}

// hasPublic reports whether a runner has a layer from a registry.
func (x *Index) hasPublic(runner string, l layer) bool {
	x.mu.RLock()
	defer x.mu.RUnlock()
	inv := x.runners[runner]
	return inv != nil && inv.layers[l].public > 0
}

// layerOffers returns some runners that have a layer from a registry. A layer that only agents'
// images have is never offered, or a manifest could name it to read it.
func (x *Index) layerOffers(l layer) (offers []offer) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	for inv := range sample(x.catalog.offered[l], maxOffers) {
		offers = append(offers, offer{link: inv.link, peer: inv.peer, tree: inv.layers[l].tree})
	}
	return offers
}

// imageOffers returns some runners on which the name means img, including those that have got it since at was made.
func (x *Index) imageOffers(at Location, img *indexedImage) (offers []offer) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	for inv := range sample(x.catalog.wholeCopies(ownedName{img.agent, at.name}, img.id), maxOffers) {
		offers = append(offers, offer{link: inv.link, peer: inv.peer})
	}
	for _, s := range at.older.seen {
		if l := x.unindexed[s.runner]; l != nil && s.image.id == img.id {
			offers = append(offers, offer{link: l})
		}
	}
	return offers
}

// mayPull reports whether a runner's allowlist has the name.
func (x *Index) mayPull(at Location, runner string) bool {
	x.mu.RLock()
	defer x.mu.RUnlock()
	if inv := x.runners[runner]; inv != nil {
		return inv.group.allows(at.name)
	}
	return in(at.older.pullers)(runner)
}

// pullers returns some runners that may pull the name for the best wanted architecture, and pass a test.
func (x *Index) pullers(at Location, test func(runner string) bool) (runners []string) {
	architecture := cmp.Or(at.wanted...)
	for runner, has := range at.older.pullers {
		if cmp.Or(architecture, has) == has && test(runner) {
			runners = append(runners, runner)
		}
	}
	x.mu.RLock()
	defer x.mu.RUnlock()
	for _, g := range x.groups {
		if !g.anyArchitecture && cmp.Or(architecture, g.architecture) != g.architecture || !g.allows(at.name) {
			continue
		}
		enough := len(runners) + maxOffers
		for runner := range g.runners {
			if test(runner) {
				runners = append(runners, runner)
			}
			if len(runners) == enough {
				break
			}
		}
	}
	return runners
}
