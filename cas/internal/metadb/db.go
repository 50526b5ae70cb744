package metadb

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"sync"

	"go.etcd.io/bbolt"

	"skerry.internal/cas/internal/fault"
	"skerry.internal/cas/internal/object"
	"skerry.internal/cas/internal/packfile"
)

// The buckets of meta.db. Those from leases on belong to collection.
var (
	BucketHeads   = []byte("heads")   // name -> head record
	BucketFences  = []byte("fences")  // name -> lowest epoch that may commit, LE64
	bucketDurable = []byte("durable") // pack, BE64 -> end of its durable records, LE64
	BucketPending = []byte("pending") // digest -> commit object whose pack is not synced yet
	BucketMeta    = []byte("meta")
	BucketLeases  = []byte("leases")  // name -> tree, collections left LE64
	BucketPins    = []byte("pins")    // name -> tree
	BucketEpochs  = []byte("epochs")  // "mark": last pack at the last collection, "top": highest pack ever, "sealed": highest pack known to be sealed, "sweep": 1 while index runs may know of dead records, "raw/" and a pack, BE64: its bytes that wait for compression; LE64
	BucketDead    = []byte("dead")    // pack, BE64 -> offsets of records that were collected, LE64 each
	BucketTrash   = []byte("trash")   // pack, BE64 -> it is on its way to the trash
	BucketShallow = []byte("shallow") // commit whose parent was collected
	BucketDamaged = []byte("damaged") // digest -> pack and offset of its bad record, LE64 each
	bucketSums    = []byte("sums")    // bucket -> its bucketSum

	AllBuckets = [][]byte{BucketHeads, BucketFences, bucketDurable, BucketPending, BucketMeta,
		BucketLeases, BucketPins, BucketEpochs, BucketDead, BucketTrash, BucketShallow, BucketDamaged}
)

const metaVersion = 2 // 2: with checksums

// DB holds what cannot be derived from packs. Its updates are durable
// when they return, and those that come at the same time share one commit.
// Every value has a checksum, and every bucket a sum of its keys and values.
type DB struct {
	boltDB
	Faults fault.Hook

	mu      sync.Mutex
	waiting []*metaUpdate
	running bool

	// The next two belong to the update that is running.
	sums   map[string]bucketSum
	failed error // damage was met while writing; what bbolt holds in memory is unknown
}

type metaUpdate struct {
	apply func(*Tx) error
	err   error
	done  chan struct{}
}

// Open opens meta.db after it has checked all of it. One of version 1 is
// replaced by what it holds with checksums.
func Open(path string) (*DB, error) {
	sums, err := checkMetaFile(path, nil)
	var v *object.VersionError
	if errors.As(err, &v) && v.Got == 1 {
		if err = upgradeMeta(path); err == nil {
			sums, err = checkMetaFile(path, nil)
		}
	}
	if err != nil {
		return nil, err
	}
	m := &DB{sums: sums}
	return m, m.open(path)
}

// Update runs apply in a durable transaction. apply must make all its checks
// before its first write: it shares the transaction with others, and its
// error does not undo what it wrote.
func (m *DB) Update(apply func(*Tx) error) error {
	u := &metaUpdate{apply: apply, done: make(chan struct{})}
	m.mu.Lock()
	m.waiting = append(m.waiting, u)
	if m.running {
		m.mu.Unlock()
		<-u.done
		return u.err
	}
	m.running = true
	for len(m.waiting) > 0 {
		batch := m.waiting
		m.waiting = nil
		m.mu.Unlock()
		m.finish(batch)
		m.mu.Lock()
	}
	m.running = false
	m.mu.Unlock()
	return u.err
}

func (m *DB) finish(batch []*metaUpdate) {
	err := m.commit(batch)
	for _, u := range batch {
		if u.err == nil && err != nil && !errors.Is(err, errNothingToCommit) {
			u.err = fmt.Errorf("meta.db: %w", err)
		}
		close(u.done)
	}
}

// commit applies a batch in one transaction.
func (m *DB) commit(batch []*metaUpdate) error {
	if m.failed != nil {
		return m.failed
	}
	if err := m.Faults.At("commit meta.db"); err != nil {
		return err
	}
	changed := make(map[string]bucketSum)
	err := m.run(func() error {
		return m.Bolt.Update(func(tx *bbolt.Tx) error { return m.apply(batch, &Tx{tx: tx, sums: changed, base: m.sums}) })
	})
	if IsDamage(err) {
		m.failed = err
	}
	if err != nil {
		return err
	}
	maps.Copy(m.sums, changed)
	return m.Faults.At("meta.db committed")
}

func (m *DB) apply(batch []*metaUpdate, tx *Tx) error {
	failed := 0
	for _, u := range batch {
		if u.err = u.apply(tx); u.err != nil {
			failed++
		}
	}
	if tx.err == nil && failed == len(batch) {
		return errNothingToCommit
	}
	return tx.writeSums()
}

var errNothingToCommit = errors.New("every update of the batch was refused")

// View runs fn in a transaction that sees the state at its begin.
func (m *DB) View(fn func(*Tx) error) error {
	return m.run(func() error {
		return m.Bolt.View(func(tx *bbolt.Tx) error {
			t := &Tx{tx: tx}
			err := fn(t)
			if t.err != nil {
				return t.err
			}
			return err
		})
	})
}

// DurableEnd returns up to where pack seq is known to be on the disk.
func (m *DB) DurableEnd(seq uint64) (end int64, err error) {
	err = m.View(func(tx *Tx) error {
		end = int64(LEUint64(tx.Get(bucketDurable, BEBytes(seq))))
		return nil
	})
	return end, err
}

// MarkDurable records in tx that pos is on the disk. Marks of older packs go:
// sealed packs are durable whole.
func MarkDurable(tx *Tx, pos packfile.Position) error {
	if pos.Seq == 0 {
		return nil
	}
	var old [][]byte
	later := false
	err := tx.Each(bucketDurable, func(k, v []byte) error {
		switch n := BEUint64(k); {
		case n > pos.Seq, n == pos.Seq && int64(LEUint64(v)) >= pos.Off:
			later = true // a later sync was recorded already
		case n < pos.Seq:
			old = append(old, bytes.Clone(k))
		}
		return nil
	})
	if err != nil || later {
		return err
	}
	for _, k := range old {
		err = errors.Join(err, tx.Del(bucketDurable, k))
	}
	return errors.Join(err, tx.Put(bucketDurable, BEBytes(pos.Seq), LEBytes(uint64(pos.Off))))
}

// MarkSealed records in tx that pack seq and those before it are complete.
func MarkSealed(tx *Tx, seq uint64) error {
	if LEUint64(tx.Get(BucketEpochs, []byte("sealed"))) >= seq {
		return nil
	}
	return tx.Put(BucketEpochs, []byte("sealed"), LEBytes(seq))
}

func LEUint64(b []byte) uint64 {
	if len(b) != 8 {
		return 0
	}
	return binary.LittleEndian.Uint64(b)
}

func BEUint64(b []byte) uint64 {
	if len(b) != 8 {
		return 0
	}
	return binary.BigEndian.Uint64(b)
}

func LEBytes(v uint64) []byte { return binary.LittleEndian.AppendUint64(nil, v) }
func BEBytes(v uint64) []byte { return binary.BigEndian.AppendUint64(nil, v) }

// PendingCommits returns the commits that may be in no pack.
func (m *DB) PendingCommits() (contents [][]byte, err error) {
	err = m.View(func(tx *Tx) error {
		return tx.Each(BucketPending, func(_, v []byte) error {
			contents = append(contents, bytes.Clone(v))
			return nil
		})
	})
	return contents, err
}

// Epoch returns one of collection's counters.
func (m *DB) Epoch(name string) (v uint64, err error) {
	err = m.View(func(tx *Tx) error {
		v = LEUint64(tx.Get(BucketEpochs, []byte(name)))
		return nil
	})
	return v, err
}

// DeadOffsets returns where the collected records of a pack lie; nil when
// there are none.
func (m *DB) DeadOffsets(seq uint64) (dead map[int64]bool, err error) {
	err = m.View(func(tx *Tx) error {
		list := tx.Get(BucketDead, BEBytes(seq))
		for ; len(list) >= 8; list = list[8:] {
			if dead == nil {
				dead = make(map[int64]bool)
			}
			dead[int64(LEUint64(list[:8]))] = true
		}
		return nil
	})
	return dead, err
}

// CommittedPacks returns packs that hold something durable and that no
// collection can have removed, since they are newer than the last one.
func (m *DB) CommittedPacks() (seqs []uint64, err error) {
	err = m.View(func(tx *Tx) error {
		mark := LEUint64(tx.Get(BucketEpochs, []byte("mark")))
		if top := LEUint64(tx.Get(BucketEpochs, []byte("top"))); top > mark {
			seqs = append(seqs, top)
		}
		return tx.Each(bucketDurable, func(k, v []byte) error {
			if seq := BEUint64(k); seq > mark && LEUint64(v) > packfile.HeaderSize {
				seqs = append(seqs, seq)
			}
			return nil
		})
	})
	return seqs, err
}
