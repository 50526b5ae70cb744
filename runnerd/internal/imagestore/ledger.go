package imagestore

import "skerry.internal/cas"

// ledger sums each agent's blobs. A blob counts once for each agent that has it, unless a
// registry's image has it too.
type ledger struct {
	// users counts the images that have a blob, by owner.
	users map[cas.Digest]map[string]int
	sums  map[string]uint64
}

func newLedger() ledger {
	return ledger{users: map[cas.Digest]map[string]int{}, sums: map[string]uint64{}}
}

// count adds an image if change is 1, and removes it if change is -1.
func (l ledger) count(img *image, change int) {
	for _, blob := range img.blobs {
		owners := l.users[blob.Digest]
		if owners == nil {
			owners = map[string]int{}
			l.users[blob.Digest] = owners
		}
		l.charge(owners, -blob.Size)
		if owners[img.Agent] += change; owners[img.Agent] == 0 {
			delete(owners, img.Agent)
		}
		if l.charge(owners, blob.Size); len(owners) == 0 {
			delete(l.users, blob.Digest)
		}
	}
}

func (l ledger) charge(owners map[string]int, bytes int64) {
	if owners[""] > 0 {
		return
	}
	for agent := range owners {
		if l.sums[agent] += uint64(bytes); l.sums[agent] == 0 {
			delete(l.sums, agent)
		}
	}
}
