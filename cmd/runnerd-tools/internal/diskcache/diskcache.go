// Package diskcache keeps expiring JSON values in files, so that they outlive an idle worker.
package diskcache

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// Cache keeps the newest Entries values in Dir, each for Lifetime.
type Cache[V any] struct {
	Dir      string
	Entries  int
	Lifetime time.Duration
}

func (c Cache[V]) path(key string) string {
	return filepath.Join(c.Dir, fmt.Sprintf("%x", sha256.Sum256([]byte(key))))
}

// Get returns the value of key, unless it is absent, expired or damaged.
func (c Cache[V]) Get(key string) (value V, ok bool) {
	if info, err := os.Stat(c.path(key)); err != nil || time.Since(info.ModTime()) >= c.Lifetime {
		return value, false
	}
	data, err := os.ReadFile(c.path(key))
	ok = err == nil && json.Unmarshal(data, &value) == nil
	return value, ok
}

// Put stores a value and evicts the oldest ones beyond Entries.
func (c Cache[V]) Put(key string, value V) error {
	data, err := json.Marshal(value)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(c.Dir, 0o700); err != nil {
		return err
	}
	if err := os.WriteFile(c.path(key), data, 0o600); err != nil {
		return err
	}
	defer c.evict()
	// The kernel's own timestamps are too coarse to order entries.
	return os.Chtimes(c.path(key), time.Time{}, time.Now())
}

// Delete removes a value if it can.
func (c Cache[V]) Delete(key string) { _ = os.Remove(c.path(key)) }

func (c Cache[V]) evict() {
	entries, _ := os.ReadDir(c.Dir)
	if len(entries) <= c.Entries {
		return
	}
	var files []fs.FileInfo
	for _, e := range entries {
		if info, err := e.Info(); err == nil {
			files = append(files, info)
		}
	}
	slices.SortFunc(files, func(a, b fs.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })
	for _, f := range files[min(len(files), c.Entries):] {
		_ = os.Remove(filepath.Join(c.Dir, f.Name()))
	}
}
