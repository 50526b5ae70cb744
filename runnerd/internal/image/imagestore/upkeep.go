package imagestore

import (
	"time"

	"skerry.internal/internal/base/pause"
)

const maintainEvery = 30 * time.Second

// Start begins eviction and conversion. All images in use must be held by then.
func (s *Store) Start() {
	s.evictor.started.Store(true)
	s.evictor.report("incomplete images not served", s.Borrower.resume())
	for _, t := range s.trees.all() {
		if t.linksIntoLayers() { // before an instance holds its image
			s.Maintain()
		}
	}
	s.tasks.Go(func() {
		for {
			select {
			case <-s.life.Done():
				return
			case <-s.evictor.wake:
			}
			s.catalog.readAgain(s.life)
			s.evictor.report("image eviction failed", s.evictor.evict(s.life, time.Now()))
		}
	})
	s.tasks.Go(func() {
		for pause.For(s.life, maintainEvery) {
			s.evictor.report("images not measured", s.evictor.measure(s.life))
			s.Maintain()
			s.trees.restUnused()
			s.evictor.report("loans not maintained", s.Lender.maintain(s.life))
			s.evictor.report("incomplete images not served", s.Borrower.resume())
			s.evictor.report("unpacked layers not synced", s.trees.sync())
			s.evictor.report("old builds not removed", s.Builds.Sweep())
		}
	})
	s.tasks.Go(func() {
		c := converter{store: s, kept: map[Layer]bool{}}
		for pause.For(s.life, maintainEvery) {
			s.evictor.report("layers not converted", c.run(s.life))
		}
	})
}

// Maintain requests an eviction, and another attempt to read damaged images. It does not wait.
func (s *Store) Maintain() { s.evictor.request() }
