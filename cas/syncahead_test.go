package cas

import (
	"errors"
	"sync"
	"syscall"
	"testing"
)

// The kernel reports a failed writeback once, so a later fsync would succeed.
func TestFailedSyncAheadIsReported(t *testing.T) {
	var once sync.Once
	started := make(chan struct{})
	s, err := Open(t.Context(), memoryDir(t), Config{faults: func(step string) (err error) {
		if step == "fsync pack" {
			once.Do(func() {
				err = syscall.EIO
				close(started)
			})
		}
		return err
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.Close() }()
	for seed := range uint64(8) {
		if _, err := s.PutBytes(t.Context(), randomBytes(seed, 1<<20)); err != nil {
			t.Fatal(err)
		}
	}
	<-started
	if err := s.Sync(t.Context()); !errors.Is(err, syscall.EIO) {
		t.Errorf("Sync = %v", err)
	}
}
