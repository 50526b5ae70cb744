package imagestore

import (
	"github.com/opencontainers/go-digest"
)

// ledger sums each agent's blobs. A blob counts once for each agent that has it, unless a
// registry's image has it too.
type ledger struct {
	blobs map[digest.Digest]account
	sums  map[string]uint64
}

type account struct {
	// users counts the images that have the blob, by owner.
	users map[string]int
	// bytes is the highest charge of its forms.
	bytes int64
}

func newLedger() ledger {
	return ledger{blobs: map[digest.Digest]account{}, sums: map[string]uint64{}}
}

// count adds an image if change is 1, and removes it if change is -1.
func (l ledger) count(img *image, change int) {
	for d, b := range img.blobs {
		a, known := l.blobs[d]
		if !known {
			a.users = map[string]int{}
		}
		l.charge(a.users, -a.bytes)
		a.bytes = max(a.bytes, b.charge())
		a.users[img.Agent] += change
		if a.users[img.Agent] == 0 {
			delete(a.users, img.Agent)
		}
		l.charge(a.users, a.bytes)
		l.blobs[d] = a
		if len(a.users) == 0 {
			delete(l.blobs, d)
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

// unusedBytes sums the blobs of a removed image that no other image has.
func (l ledger) unusedBytes(img *image) (sum int64) {
	for d, b := range img.blobs {
		if _, used := l.blobs[d]; !used {
			sum += b.size
		}
	}
	return sum
}
