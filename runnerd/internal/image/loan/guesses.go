package loan

import (
	"sync"

	"skerry.internal/cas"
)

// guessWindow is about how many of the latest guessed bytes decide how much is guessed next.
const guessWindow = 16 << 20

// guesses measures whether it pays to fetch what no read has asked for. The zero value is ready.
type guesses struct {
	mu sync.Mutex
	// open has those that nobody has read yet.
	open map[cas.Digest]struct{}
	// fetched and read are in bytes, and decay together.
	fetched, read int64
}

func (g *guesses) add(refs []cas.Ref) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.open == nil {
		g.open = map[cas.Digest]struct{}{}
	}
	for _, r := range refs {
		g.open[r.Digest] = struct{}{}
		g.fetched += r.Size
	}
	if g.fetched > 2*guessWindow {
		g.fetched /= 2
		g.read /= 2
	}
}

func (g *guesses) noteRead(c chunk) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if _, ok := g.open[c.digest]; ok {
		delete(g.open, c.digest)
		g.read += c.size
	}
}

// pay reports whether tasks read nearly all that was guessed, as they do when they scan the image.
func (g *guesses) pay() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.fetched >= guessWindow/2 && 5*g.read >= 4*g.fetched
}
