package imagestore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/opencontainers/go-digest"
)

const spoolDir = "downloads"

// spoolKey has the size, so that a manifest with a wrong one cannot spoil another's download.
type spoolKey struct {
	digest digest.Digest
	size   int64
}

// name is that of the spool's file, and of a pull's hold on it.
func (k spoolKey) name() string { return fmt.Sprintf("%s-%d", k.digest.Encoded(), k.size) }

// spool is a file with what registries have sent of a layer. It is kept until an image has
// the layer. It is not synced, because its reader verifies the digest.
type spool struct {
	key   spoolKey
	path  string
	bytes atomic.Int64
	// turn is full while a pull has the spool. It guards the file.
	turn chan struct{}
	// spools.mu guards the rest. blob is the layer, if this process has stored it. Nothing pins it.
	blob blob
	took time.Duration
	// users includes those that wait.
	users int
	used  time.Time
}

// open opens the file for appending.
func (sp *spool) open() (*os.File, error) {
	if err := os.MkdirAll(filepath.Dir(sp.path), 0o700); err != nil {
		return nil, err
	}
	file, err := os.OpenFile(sp.path, os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	info, err := file.Stat()
	if err != nil {
		file.Close()
		return nil, err
	}
	sp.bytes.Store(info.Size())
	return file, nil
}

func (sp *spool) discard() {
	_ = os.Remove(sp.path) // else the next start finds it
	sp.bytes.Store(0)
}

// spools has the layers of the pulls that are in flight or have failed.
type spools struct {
	dir string

	mu    sync.Mutex
	byKey map[spoolKey]*spool
}

func loadSpools(dir string) (*spools, error) {
	s := &spools{dir: dir, byKey: map[spoolKey]*spool{}}
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, e := range entries {
		info, err := e.Info()
		if err != nil {
			return nil, err
		}
		hex, number, _ := strings.Cut(e.Name(), "-")
		if size, err := strconv.ParseInt(number, 10, 64); err == nil {
			sp := s.get(spoolKey{digest.NewDigestFromEncoded(digest.SHA256, hex), size})
			sp.bytes.Store(info.Size())
			sp.used = info.ModTime()
		}
	}
	return s, nil
}

// get needs mu.
func (s *spools) get(key spoolKey) *spool {
	if s.byKey[key] == nil {
		s.byKey[key] = &spool{key: key, path: filepath.Join(s.dir, key.name()), turn: make(chan struct{}, 1)}
	}
	return s.byKey[key]
}

// acquire waits until no other pull has the spool. The caller calls release.
func (s *spools) acquire(ctx context.Context, key spoolKey) (*spool, error) {
	s.mu.Lock()
	sp := s.get(key)
	sp.users++
	s.mu.Unlock()
	select {
	case sp.turn <- struct{}{}:
		return sp, nil
	case <-ctx.Done():
		s.leave(sp)
		return nil, ctx.Err()
	}
}

func (s *spools) release(sp *spool) {
	<-sp.turn
	s.leave(sp)
}

func (s *spools) leave(sp *spool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sp.users--
	sp.used = time.Now()
	if sp.bytes.Load() == 0 && sp.blob.digest == "" {
		s.drop(sp)
	}
}

// remember records that a registry's layer is in the CAS, after work since began.
func (s *spools) remember(b blob, began time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sp := s.get(spoolKey{b.digest, b.size})
	sp.blob = b
	sp.took = time.Since(began)
	sp.used = time.Now()
}

// slowest returns the longest time that one of the remembered layers took.
func (s *spools) slowest(layers []Layer) (took time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range layers {
		if sp := s.byKey[l.spool()]; sp != nil {
			took = max(took, sp.took)
		}
	}
	return took
}

// stored returns what was remembered, or a zero blob.
func (s *spools) stored(key spoolKey) blob {
	s.mu.Lock()
	defer s.mu.Unlock()
	if sp := s.byKey[key]; sp != nil {
		return sp.blob
	}
	return blob{}
}

// remove deletes a spool, unless a pull has it or waits for it.
func (s *spools) remove(key spoolKey) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.drop(s.byKey[key])
}

func (s *spools) drop(sp *spool) bool {
	if sp == nil || sp.users > 0 {
		return false
	}
	sp.discard()
	delete(s.byKey, sp.key)
	return true
}

// spoolUse is a spool at one moment.
type spoolUse struct {
	spoolKey
	bytes int64
	used  time.Time
}

// all returns the least recently used first.
func (s *spools) all() (uses []spoolUse) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, sp := range s.byKey {
		uses = append(uses, spoolUse{key, sp.bytes.Load(), sp.used})
	}
	slices.SortFunc(uses, func(a, b spoolUse) int { return a.used.Compare(b.used) })
	return uses
}
