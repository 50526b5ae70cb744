package cas

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"skerry.internal/cas/internal/chunking"
)

// chunkMemories keeps the memories of a store, one a file, in a directory of
// their own. They are an aid: what is missing or damaged is not used.
type chunkMemories struct {
	store *Store
	dir   string
	key   func() *chunking.MACKey // nil when it can't be had
	trim  sync.Mutex
}

func newChunkMemories(s *Store) *chunkMemories {
	c := &chunkMemories{store: s, dir: filepath.Join(s.dir, "chunkmemory")}
	c.key = sync.OnceValue(func() *chunking.MACKey {
		key, err := loadMACKey(c.dir)
		if err != nil {
			s.log.Warn("large files are read without memory", "error", err)
			return nil
		}
		return key
	})
	return c
}

func (c *chunkMemories) path(list Digest) string { return filepath.Join(c.dir, list.Hex()) }

// load returns what is known of the content with this chunk list, or nil.
func (c *chunkMemories) load(list Digest) *chunking.Memory {
	key := c.key()
	if list.IsZero() || key == nil {
		return nil
	}
	b, err := os.ReadFile(c.path(list))
	if err != nil {
		return nil
	}
	chunks, err := c.store.readChunkList(list)
	if err != nil {
		return nil
	}
	m, err := chunking.ParseMemory(b, c.store.format.uuid, key, list.sum, chunks)
	if err != nil {
		c.store.log.Debug("chunk memory ignored", "list", list, "error", err)
		return nil
	}
	return m
}

// keep remembers m, unless it is what was loaded. Failing costs time at the
// next reading only.
func (c *chunkMemories) keep(m, loaded *chunking.Memory) {
	path := c.path(Digest{m.Digest})
	if loaded != nil && loaded.Digest == m.Digest {
		now := time.Now()
		_ = os.Chtimes(path, now, now) // it was used
		return
	}
	b := m.Marshal(c.store.format.uuid, c.key())
	if len(b) > chunking.MaxMemoryBytes {
		return
	}
	if err := replaceFile(path, b); err != nil {
		c.store.log.Warn("chunk memory not written", "error", err)
		return
	}
	c.shrink(chunking.MaxMemoryBytes)
}

// shrink removes what was used longest ago until the rest fits.
func (c *chunkMemories) shrink(limit int64) {
	c.trim.Lock()
	defer c.trim.Unlock()
	files := c.files()
	slices.SortFunc(files, func(a, b fs.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })
	for _, f := range files {
		if limit -= f.Size(); limit < 0 {
			_ = os.Remove(filepath.Join(c.dir, f.Name()))
		}
	}
}

// files lists the memories, and what a crash left of one.
func (c *chunkMemories) files() (out []fs.FileInfo) {
	names, _ := os.ReadDir(c.dir)
	for _, n := range names {
		if info, err := n.Info(); err == nil && n.Name() != "key" {
			out = append(out, info)
		}
	}
	return out
}

// dropLost removes the memories of content that the store no longer has.
func (c *chunkMemories) dropLost() {
	for _, f := range c.files() {
		if d, err := ParseDigest(f.Name()); err == nil && !c.store.index.Has(d.sum) {
			_ = os.Remove(c.path(d))
		}
	}
}

// loadMACKey reads the store's key, or makes one. A damaged one is replaced,
// which makes what was remembered with it worthless.
func loadMACKey(dir string) (*chunking.MACKey, error) {
	path := filepath.Join(dir, "key")
	raw, err := os.ReadFile(path)
	if err == nil && len(raw) == chunking.MACKeySize+chunking.SealKeySize {
		return chunking.NewMACKey(raw)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	raw = make([]byte, chunking.MACKeySize+chunking.SealKeySize)
	_, _ = rand.Read(raw) // never fails
	if err := replaceFile(path, raw); err != nil {
		return nil, err
	}
	return chunking.NewMACKey(raw)
}
