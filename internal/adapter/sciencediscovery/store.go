package sciencediscovery

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	bolt "go.etcd.io/bbolt"
)

// table is a bucket of JSON values.
type table[T any] string

func openStore(dir string) (*bolt.DB, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	db, err := bolt.Open(filepath.Join(dir, "sciencediscovery.db"), 0o600, &bolt.Options{Timeout: time.Second})
	if err != nil {
		return nil, fmt.Errorf("open %s, which only one listener can use at a time: %w", dir, err)
	}
	spool := filepath.Join(dir, spoolDir)
	if err := errors.Join(os.RemoveAll(spool), os.Mkdir(spool, 0o700)); err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return db, nil
}

// get returns the zero value for an unknown key.
func (t table[T]) get(db *bolt.DB, key string) (value T, err error) {
	err = db.View(func(tx *bolt.Tx) error { return load(tx.Bucket([]byte(t)), key, &value) })
	return value, err
}

func load(b *bolt.Bucket, key string, into any) error {
	if b == nil || b.Get([]byte(key)) == nil {
		return nil
	}
	return json.Unmarshal(b.Get([]byte(key)), into)
}

// update changes a value atomically and durably, and returns it.
func (t table[T]) update(db *bolt.DB, key string, change func(*T) error) (value T, err error) {
	err = db.Update(func(tx *bolt.Tx) error {
		b, err := tx.CreateBucketIfNotExists([]byte(t))
		if err != nil {
			return err
		}
		if err := cmp.Or(load(b, key, &value), change(&value)); err != nil {
			return err
		}
		data, err := json.Marshal(value)
		if err != nil {
			return err
		}
		return b.Put([]byte(key), data)
	})
	return value, err
}

func (t table[T]) put(db *bolt.DB, key string, value T) error {
	_, err := t.update(db, key, func(v *T) error { *v = value; return nil })
	return err
}

func (t table[T]) remove(db *bolt.DB, key string) error {
	return db.Update(func(tx *bolt.Tx) error {
		if b := tx.Bucket([]byte(t)); b != nil {
			return b.Delete([]byte(key))
		}
		return nil
	})
}

// where returns the matching values in the order of their keys.
func (t table[T]) where(db *bolt.DB, match func(T) bool) (values []T, err error) {
	err = db.View(func(tx *bolt.Tx) error {
		b := tx.Bucket([]byte(t))
		if b == nil {
			return nil
		}
		return b.ForEach(func(_, data []byte) error {
			var v T
			err := json.Unmarshal(data, &v)
			if err == nil && match(v) {
				values = append(values, v)
			}
			return err
		})
	})
	return values, err
}
