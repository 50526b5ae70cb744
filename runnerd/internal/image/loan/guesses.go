package loan

import (
	"sync"

	"skerry.internal/cas"
)

const (
	// guessWindow is about how many of the latest guessed bytes count.
	guessWindow = 64 << 20
	// A scan begins when tasks have read 80% of those, and at least minScan. It ends below 60%, apart from what it is ahead.
	minScan = 16 << 20
)

// guesses measures whether it pays to fetch what no read has asked for. The zero value is ready.
type guesses struct {
	mu sync.Mutex
	// open has those that nobody has read yet.
	open map[cas.Digest]struct{}
	// fetched and read are in bytes, and decay together.
	fetched, read int64
	scanning      bool
	// progress is the cost of the reads since a scan last continued.
	progress int64
}

func (g *guesses) add(refs []cas.Ref) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.open == nil {
		g.open = map[cas.Digest]struct{}{}
	}
	for _, r := range refs {
		if _, again := g.open[r.Digest]; !again {
			g.open[r.Digest] = struct{}{}
			g.fetched += r.Size
		}
	}
	if g.fetched > 2*guessWindow {
		g.fetched /= 2
		g.read /= 2
	}
}

// noteRead reports whether tasks scan the image, and whether they have used an eighth of what a scan keeps ahead.
func (g *guesses) noteRead(c chunk) (scanning, due bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if _, ok := g.open[c.digest]; ok {
		delete(g.open, c.digest)
		g.read += c.size
	}
	if g.scanning {
		g.scanning = 5*(g.read+scanBytes) >= 3*g.fetched
	} else {
		g.scanning = g.read >= minScan && 5*g.read >= 4*g.fetched
	}
	g.progress += max(c.size, scanBytes/scanFiles)
	if g.progress < scanBytes/8 {
		return g.scanning, false
	}
	g.progress = 0
	return g.scanning, true
}
