package metadb

import (
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"

	"skerry.internal/cas/internal/fault"
	"skerry.internal/cas/internal/object"
)

// boltDB is an open bbolt file. After a panic its locks may be held for ever,
// so that it is not touched again.
type boltDB struct {
	Bolt *bbolt.DB
	file *os.File
	dead atomic.Pointer[MetaError] // what it panicked about
}

func (b *boltDB) open(path string) error {
	err := b.run(func() (err error) {
		b.Bolt, err = bbolt.Open(path, 0o600, &bbolt.Options{
			NoFreelistSync: true, FreelistType: bbolt.FreelistMapType, Timeout: time.Second,
			OpenFile: func(name string, flag int, perm os.FileMode) (f *os.File, err error) {
				b.file, err = os.OpenFile(name, flag, perm)
				return b.file, err
			}})
		return err
	})
	if errors.Is(err, berrors.ErrTimeout) {
		err = object.ErrLocked
	}
	if b.dead.Load() != nil {
		err = errors.Join(err, b.Close())
	}
	if err != nil {
		return fmt.Errorf("meta.db: %w", err)
	}
	return nil
}

// run runs fn, which uses the file.
func (b *boltDB) run(fn func() error) error {
	if dead := b.dead.Load(); dead != nil {
		return dead
	}
	return fault.Guarded(func(reason string) error {
		dead := &MetaError{Reason: reason}
		b.dead.Store(dead)
		return dead
	}, fn)
}

func (b *boltDB) Close() error {
	if b.dead.Load() != nil {
		return b.file.Close() // which frees its lock
	}
	return b.Bolt.Close()
}
