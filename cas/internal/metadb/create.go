package metadb

import (
	"errors"
	"os"
	"path/filepath"

	"go.etcd.io/bbolt"

	"skerry.internal/internal/base/atomicfile"
)

// Create makes an empty meta.db. One that is to be filled by a recovery
// says so until that is done.
func Create(path string, recovering bool) error {
	return makeMeta(path, func(t *Tx) error {
		if !recovering {
			return nil
		}
		return t.Put(BucketMeta, []byte("recovering"), LEBytes(1))
	})
}

// makeMeta makes a meta.db, complete before it has its name.
func makeMeta(path string, fill func(*Tx) error) error {
	tmp := path + ".tmp"
	if err := os.Remove(tmp); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	var b boltDB
	if err := b.open(tmp); err != nil {
		return err
	}
	err := b.Bolt.Update(func(tx *bbolt.Tx) error {
		t := &Tx{tx: tx, sums: make(map[string]bucketSum)}
		for _, name := range append(AllBuckets, bucketSums) {
			if _, err := tx.CreateBucket(name); err != nil {
				return err
			}
		}
		for _, name := range AllBuckets {
			t.sums[string(name)] = bucketSum{}
		}
		return errors.Join(t.Put(BucketMeta, []byte("version"), LEBytes(metaVersion)), fill(t), t.writeSums())
	})
	if err = errors.Join(err, b.Close()); err != nil {
		return err
	}
	if err := os.Rename(tmp, path); err != nil {
		return err
	}
	return atomicfile.SyncDir(filepath.Dir(path))
}

// upgradeMeta gives the values of a meta.db of version 1 their checksums.
func upgradeMeta(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	m := NewFile(f, info.Size())
	root, err := m.Root()
	if err != nil {
		return err
	}
	return makeMeta(path, func(t *Tx) error {
		return m.Buckets(root.Page, func(string) {}, func(name string, key, value []byte) error {
			if name == string(BucketMeta) {
				return nil
			}
			return t.Put([]byte(name), key, value)
		})
	})
}
