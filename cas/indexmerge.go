package cas

import (
	"errors"
	"fmt"
	"os"
	"sync"

	"skerry.internal/cas/internal/packindex"
	"skerry.internal/internal/base/atomicfile"
)

// indexMerger merges index runs behind the writers' backs. Sealing a pack
// only adds a run and wakes it.
type indexMerger struct {
	store *Store
	wake  chan struct{}
	stop  chan struct{}
	wg    sync.WaitGroup
}

func newIndexMerger(s *Store) *indexMerger {
	m := &indexMerger{store: s, wake: make(chan struct{}, 1), stop: make(chan struct{})}
	if !s.cfg.mergeByHand {
		m.wg.Go(m.loop)
		m.poke()
	}
	return m
}

// poke makes the merger look whether there is something to merge.
func (m *indexMerger) poke() {
	select {
	case m.wake <- struct{}{}:
	default:
	}
}

func (m *indexMerger) loop() {
	for {
		select {
		case <-m.stop:
			return
		case <-m.wake:
		}
		if err := m.store.mergeIndex(m.stopped); err != nil && !errors.Is(err, errMergeStopped) {
			m.store.log.Warn("index runs are not merged; lookups get slower until it succeeds", "error", err)
		}
	}
}

var errMergeStopped = errors.New("merge was stopped")

func (m *indexMerger) stopped() error {
	select {
	case <-m.stop:
		return errMergeStopped
	default:
		return nil
	}
}

// close stops a merge in progress; what it wrote is removed.
func (m *indexMerger) close() {
	close(m.stop)
	m.wg.Wait()
}

// mergeIndex merges runs until there are few enough.
func (s *Store) mergeIndex(stop func() error) error {
	for {
		var more bool
		err := s.onIndex(func() (err error) { more, err = s.mergeSome(stop); return err })
		if err != nil || !more {
			return err
		}
	}
}

// mergeSome replaces the newest runs by one, if there are too many, and
// reports whether it did. Collections and rebuilds are kept away meanwhile.
func (s *Store) mergeSome(stop func() error) (bool, error) {
	s.maint.RLock()
	defer s.maint.RUnlock()
	s.merging.Lock()
	defer s.merging.Unlock()
	old := s.index.Mergeable()
	if len(old) < 2 {
		return false, nil
	}
	if err := s.cfg.faults.At("merge index runs"); err != nil {
		return false, err
	}
	first, last := old[0].First, old[len(old)-1].Last
	now, err := packindex.CreateRun(s.indexDir(), first, last, packindex.LiveEntries(old, stop), s.cfg.faults)
	if err != nil {
		return false, fmt.Errorf("merge index runs: %w", err)
	}
	if err := s.index.Merged(old, now); err != nil {
		return false, err
	}
	return true, s.removeRuns(old)
}

// removeRuns deletes the files of runs that another one replaced. Should a
// crash leave some, Open deletes them: their packs lie in a wider run's range.
func (s *Store) removeRuns(old []*packindex.Run) error {
	for _, r := range old {
		if err := s.cfg.faults.At("remove merged run"); err != nil {
			return err
		}
		if err := os.Remove(r.Path); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	if err := s.cfg.faults.At("merged runs removed"); err != nil {
		return err
	}
	return atomicfile.SyncDir(s.indexDir())
}
