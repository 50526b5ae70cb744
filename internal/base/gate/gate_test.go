package gate

import (
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// A call runs if it begins before the first Close, and each Close returns when the last such call has ended.
func TestGateFollowsTheModel(t *testing.T) {
	for seed := range uint64(200) {
		synctest.Test(t, func(t *testing.T) {
			random, began := rand.New(rand.NewPCG(seed, 0)), time.Now()
			var g Gate
			var all sync.WaitGroup
			var lastEnd time.Duration
			closed := false
			for step := range 12 {
				now := time.Since(began)
				if random.IntN(6) == 0 {
					closed = true
					want := max(now, lastEnd)
					all.Go(func() {
						g.Close()
						if got := time.Since(began); got != want {
							t.Errorf("seed %d, step %d: Close returned at %v, want %v", seed, step, got, want)
						}
					})
				} else {
					takes, want := time.Duration(random.IntN(8))*time.Second, !closed
					if want {
						lastEnd = max(lastEnd, now+takes)
					}
					background := random.IntN(2) == 0
					all.Go(func() {
						ran, ended := false, make(chan struct{})
						call := func() {
							ran = true
							time.Sleep(takes) // on the virtual clock
							close(ended)
						}
						if background {
							if started := g.Go(call); started {
								<-ended
							}
						} else {
							g.Do(call)
						}
						if ran != want {
							t.Errorf("seed %d, step %d: the call ran: %v", seed, step, ran)
						}
					})
				}
				time.Sleep(time.Second) // on the virtual clock
			}
			all.Wait()
		})
	}
}
