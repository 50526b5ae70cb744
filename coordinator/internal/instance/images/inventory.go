package images

import (
	"cmp"
	"time"
	"unique"

	"skerry.internal/coordinator/internal/fleet/links"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// layer identifies a layer. A manifest that lies about one of the fields names another layer.
type layer = unique.Handle[layerFields]

type layerFields struct {
	digest, diffID string
	size           int64
}

func layerOf(m *skerryv1.ImageLayer) layer {
	return unique.Make(layerFields{m.GetDigest(), m.GetDiffId(), m.GetSize()})
}

func layerMessage(l layer, tree string) *skerryv1.ImageLayer {
	return &skerryv1.ImageLayer{Digest: l.Value().digest, DiffId: l.Value().diffID, Size: l.Value().size, Tree: tree}
}

// inventory is what one link has reported. The index's lock guards it.
type inventory struct {
	link *links.Link
	// images are keyed by owner and ID.
	images map[ownedName]*indexedImage
	layers map[layer]heldLayer
	peer   *skerryv1.PeerAddress
	group  *pullGroup
	// lends and borrowsFrom are as in ImageAccess.
	lends       bool
	borrowsFrom int64

	revision uint64
	// advanced is closed and replaced with each revision. It is also closed when the link ends.
	advanced chan struct{}
}

// indexedImage is one owner's copy on one runner. It is never changed.
type indexedImage struct {
	id, agent, architecture string
	names                   []indexedName // the first is its ID
	layers                  []layer
	// trees and archives say in which forms it has layers.
	trees, archives bool
	// incomplete is set for a borrowed copy, whose layers do not count as held. reference is as in ImageLoan.
	incomplete bool
	reference  string
}

type indexedName struct {
	name     string
	given    time.Time
	variants []string
	// cacheBytes is what it counts if it is the name of a build's cache, and otherwise 0.
	cacheBytes int
}

// heldLayer counts the uses of a layer on a runner. Public ones are by a registry's images and by pulls.
type heldLayer struct {
	uses, public int32
	// tree is that of a public use. It is empty while the layer is an archive.
	tree string
}

// meaning is one image that a name or ID means on some runners.
type meaning struct {
	// given is the latest time in copies.
	given  time.Time
	copies map[*inventory]namedCopy
	// whole has those of the copies that are complete.
	whole map[*inventory]*indexedImage
	// cacheBytes is its part of catalog.cacheBytes.
	cacheBytes int
}

type namedCopy struct {
	image *indexedImage
	given time.Time
}

// catalog inverts the inventories of the connected runners.
type catalog struct {
	// meanings are keyed by name and image ID.
	meanings map[ownedName]map[string]*meaning
	// offered has the runners with the tree of a layer from a registry.
	offered map[layer]map[*inventory]struct{}
	// cacheBytes adds up each agent's cache names. One that means an image on several runners counts once.
	cacheBytes map[string]int
}

func newCatalog() catalog {
	return catalog{meanings: map[ownedName]map[string]*meaning{}, offered: map[layer]map[*inventory]struct{}{}, cacheBytes: map[string]int{}}
}

func (c catalog) countCacheBytes(agent string, change int) {
	c.cacheBytes[agent] += change
	if c.cacheBytes[agent] == 0 {
		delete(c.cacheBytes, agent)
	}
}

// put sets an element of a nested map, and drop removes one.
func put[K, L comparable, V any](m map[K]map[L]V, outer K, inner L, value V) {
	if m[outer] == nil {
		m[outer] = map[L]V{}
	}
	m[outer][inner] = value
}

func drop[K, L comparable, V any](m map[K]map[L]V, outer K, inner L) {
	delete(m[outer], inner)
	if len(m[outer]) == 0 {
		delete(m, outer)
	}
}

func (c catalog) add(inv *inventory, m *skerryv1.IndexedImage) {
	img := &indexedImage{id: m.GetId(), agent: m.GetAgent(), architecture: m.GetArchitecture(), names: []indexedName{{name: m.GetId()}}}
	img.incomplete, img.reference = m.GetLoan() != nil, m.GetLoan().GetReference()
	for _, n := range m.GetNames() {
		name := indexedName{name: n.GetNormalized(), given: n.GetGiven().AsTime(), variants: n.GetVariants()}
		if n.GetCache() {
			name.cacheBytes = recordBytes(img.agent, n.GetNormalized(), n.GetText())
		}
		img.names = append(img.names, name)
	}
	for _, stored := range m.GetLayers() {
		l := layerOf(stored)
		img.layers = append(img.layers, l)
		img.trees = img.trees || stored.GetTree() != ""
		img.archives = img.archives || stored.GetTree() == ""
		if !img.incomplete {
			c.count(inv, l, 1, img.agent == "", stored.GetTree())
		}
	}
	inv.images[ownedName{img.agent, img.id}] = img
	for _, n := range img.names {
		key := ownedName{img.agent, n.name}
		is := c.meanings[key][img.id]
		if is == nil {
			is = &meaning{copies: map[*inventory]namedCopy{}, whole: map[*inventory]*indexedImage{}, cacheBytes: n.cacheBytes}
			put(c.meanings, key, img.id, is)
			c.countCacheBytes(img.agent, is.cacheBytes)
		}
		is.copies[inv] = namedCopy{img, n.given}
		if !img.incomplete {
			is.whole[inv] = img
		}
		is.given = later(is.given, n.given)
	}
}

func (c catalog) remove(inv *inventory, img *indexedImage) {
	delete(inv.images, ownedName{img.agent, img.id})
	for _, l := range img.layers {
		if !img.incomplete {
			c.count(inv, l, -1, img.agent == "", "")
		}
	}
	for _, n := range img.names {
		key := ownedName{img.agent, n.name}
		if is := c.meanings[key][img.id]; is != nil && !is.remove(inv) {
			drop(c.meanings, key, img.id)
			c.countCacheBytes(img.agent, -is.cacheBytes)
		}
	}
}

// remove reports whether a copy is left.
func (m *meaning) remove(inv *inventory) bool {
	delete(m.copies, inv)
	delete(m.whole, inv)
	var latest time.Time
	for _, other := range m.copies {
		latest = later(latest, other.given)
		if latest.Equal(m.given) {
			break
		}
	}
	m.given = latest
	return len(m.copies) > 0
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// count adds or removes one use of a layer.
func (c catalog) count(inv *inventory, l layer, change int32, public bool, tree string) {
	held := inv.layers[l]
	held.uses += change
	if public {
		held.public += change
		held.tree = cmp.Or(tree, held.tree)
	}
	if held.public == 0 {
		held.tree = ""
	}
	inv.layers[l] = held
	if held.uses == 0 {
		delete(inv.layers, l)
	}
	if held.tree == "" {
		drop(c.offered, l, inv)
	} else {
		put(c.offered, l, inv, struct{}{})
	}
}

// meaningsOf returns those of a name for an agent, in the order in which a runner looks it up.
func (c catalog) meaningsOf(agent, name string) (all []*meaning) {
	for _, m := range c.meanings[ownedName{agent, name}] {
		all = append(all, m)
	}
	if agent == "" {
		return all
	}
	return append(all, c.meaningsOf("", name)...)
}

// wholeCopies returns the complete copies of an image that have a name.
func (c catalog) wholeCopies(name ownedName, id string) map[*inventory]*indexedImage {
	if m := c.meanings[name][id]; m != nil {
		return m.whole
	}
	return nil
}
