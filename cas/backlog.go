package cas

import (
	"bytes"
	"maps"
	"slices"
	"sync"

	"skerry.internal/cas/internal/metadb"
)

// backlogPrefix and a pack's number form its key in the epochs bucket.
const backlogPrefix = "raw/"

func backlogKey(seq uint64) []byte { return append([]byte(backlogPrefix), metadb.BEBytes(seq)...) }

// backlog counts, by pack, the bytes that Compress has yet to examine. meta.db has the
// counts of sealed packs, and recovery counts the open one. A wrong count loses no data.
type backlog struct {
	mu    sync.Mutex
	bytes map[uint64]int64
}

// Uncompressed returns how many bytes wait for Compress. They count until their
// disk space is free, or until they turn out not to be worth compressing.
func (s *Store) Uncompressed() (total int64) {
	s.backlog.mu.Lock()
	defer s.backlog.mu.Unlock()
	for _, n := range s.backlog.bytes {
		total += n
	}
	return total
}

// add changes a pack's count by n, which can be negative.
func (b *backlog) add(seq uint64, n int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.bytes[seq] += n
	if b.bytes[seq] <= 0 {
		delete(b.bytes, seq)
	}
}

func (b *backlog) of(seq uint64) int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.bytes[seq]
}

func (b *backlog) packs() []uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Sorted(maps.Keys(b.bytes))
}

func (b *backlog) load(tx *metadb.Tx) error {
	return tx.Each(metadb.BucketEpochs, func(k, v []byte) error {
		if seq, ok := bytes.CutPrefix(k, []byte(backlogPrefix)); ok {
			b.add(metadb.BEUint64(seq), int64(metadb.LEUint64(v)))
		}
		return nil
	})
}

// markSealed records that a pack is complete, with its count.
func (b *backlog) markSealed(tx *metadb.Tx, seq uint64) error {
	if n := b.of(seq); n > 0 {
		if err := tx.Put(metadb.BucketEpochs, backlogKey(seq), metadb.LEBytes(uint64(n))); err != nil {
			return err
		}
	}
	return metadb.MarkSealed(tx, seq)
}

// subtract takes n examined bytes off a pack's count.
func (b *backlog) subtract(tx *metadb.Tx, seq uint64, n int64) error {
	b.add(seq, -n)
	if b.of(seq) > 0 {
		return nil
	}
	return tx.Del(metadb.BucketEpochs, backlogKey(seq))
}

// recoverSealed records the packs above sealed, up to last, as complete. A crash or the
// loss of meta.db took their counts, so they count in full.
func (s *Store) recoverSealed(sealed, last uint64) error {
	sizes, err := s.packSizes()
	if err != nil {
		return err
	}
	return s.meta.Update(func(tx *metadb.Tx) error {
		for seq, size := range sizes {
			if seq <= sealed || seq > last {
				continue
			}
			s.backlog.add(seq, size-s.backlog.of(seq))
			if err := s.backlog.markSealed(tx, seq); err != nil {
				return err
			}
		}
		return metadb.MarkSealed(tx, last)
	})
}
