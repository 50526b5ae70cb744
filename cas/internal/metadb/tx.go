package metadb

import (
	"bytes"
	"slices"

	"go.etcd.io/bbolt"
)

// Tx is a transaction on meta.db that checks each value it reads, and
// keeps the buckets' sums up to date. Damage makes reads answer that nothing is
// there and the transaction fail as a whole, so callers need not ask.
type Tx struct {
	tx   *bbolt.Tx
	sums map[string]bucketSum // of buckets that were changed; nil in a view
	base map[string]bucketSum // of all, as they were
	err  error
}

func (t *Tx) damaged(bucket, key []byte, reason string) {
	if t.err == nil {
		t.err = &MetaError{Bucket: string(bucket), Key: string(key), Reason: reason}
	}
}

func (t *Tx) bucket(name []byte) *bbolt.Bucket {
	b := t.tx.Bucket(name)
	if b == nil {
		t.damaged(name, nil, "is missing")
	}
	return b
}

// Get returns a value, nil if there is none. It is valid while the transaction
// lasts.
func (t *Tx) Get(bucket, key []byte) []byte {
	value, _ := t.sealed(bucket, key)
	return value
}

// sealed returns a value without its checksum and with it.
func (t *Tx) sealed(bucket, key []byte) (value, raw []byte) {
	b := t.bucket(bucket)
	if b == nil {
		return nil, nil
	}
	if raw = b.Get(key); raw == nil {
		return nil, nil
	}
	value, ok := UnsealValue(bucket, key, raw)
	if !ok {
		t.damaged(bucket, key, "checksum is wrong")
		return nil, nil
	}
	return value, raw
}

// Each calls fn for all keys of a bucket in their order; fn must not change it.
func (t *Tx) Each(bucket []byte, fn func(key, value []byte) error) error {
	b := t.bucket(bucket)
	if b == nil {
		return t.err
	}
	return b.ForEach(func(k, raw []byte) error {
		value, ok := UnsealValue(bucket, k, raw)
		if !ok {
			t.damaged(bucket, k, "checksum is wrong")
			return t.err
		}
		return fn(k, value)
	})
}

// Keys returns copies of all keys of a bucket.
func (t *Tx) Keys(bucket []byte) (keys [][]byte, err error) {
	err = t.Each(bucket, func(k, _ []byte) error {
		keys = append(keys, bytes.Clone(k))
		return nil
	})
	return keys, err
}

// Put stores a value.
func (t *Tx) Put(bucket, key, value []byte) error {
	sum := t.remove(bucket, key)
	if t.err != nil {
		return t.err
	}
	raw := sealValue(bucket, key, value)
	sum.add(key, raw)
	t.sums[string(bucket)] = sum
	return t.tx.Bucket(bucket).Put(slices.Clone(key), raw)
}

// Del removes a key, if it is there.
func (t *Tx) Del(bucket, key []byte) error {
	sum := t.remove(bucket, key)
	if t.err != nil {
		return t.err
	}
	t.sums[string(bucket)] = sum
	return t.tx.Bucket(bucket).Delete(key)
}

// remove returns the bucket's sum without key.
func (t *Tx) remove(bucket, key []byte) bucketSum {
	sum, changed := t.sums[string(bucket)]
	if !changed {
		sum = t.base[string(bucket)]
	}
	if _, raw := t.sealed(bucket, key); raw != nil {
		sum.remove(key, raw)
	}
	return sum
}

// writeSums stores the sums of the buckets that were changed.
func (t *Tx) writeSums() error {
	if t.err != nil {
		return t.err
	}
	b := t.tx.Bucket(bucketSums)
	if b == nil {
		return &MetaError{Bucket: string(bucketSums), Reason: "is missing"}
	}
	for name, sum := range t.sums {
		if err := b.Put([]byte(name), sealValue(bucketSums, []byte(name), sum.marshal())); err != nil {
			return err
		}
	}
	return nil
}
