// Package jsondir stores a worker's records durably, as one JSON file each.
package jsondir

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"skerry.internal/internal/base/atomicfile"
)

// Dir is the path of a directory of records. Their ids must come from NewID.
type Dir[T any] string

// NewID returns a random id.
func NewID(prefix string) string { return prefix + strings.ToLower(rand.Text()[:16]) }

func (d Dir[T]) path(id string) string { return filepath.Join(string(d), id+".json") }

// Put creates or replaces a record.
func (d Dir[T]) Put(id string, record *T) error {
	data, err := json.Marshal(record)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(string(d), 0o700); err != nil {
		return err
	}
	return atomicfile.Write(d.path(id), data, 0o600)
}

// Get reads a record. The error for a missing one is fs.ErrNotExist.
func (d Dir[T]) Get(id string) (*T, error) {
	data, err := os.ReadFile(d.path(id))
	if err != nil {
		return nil, err
	}
	record := new(T)
	if err := json.Unmarshal(data, record); err != nil {
		return nil, fmt.Errorf("read record %s: %w", id, err)
	}
	return record, nil
}

// All reads every record, and logs those that are damaged.
func (d Dir[T]) All(log *slog.Logger) (records []*T) {
	paths, _ := filepath.Glob(d.path("*"))
	for _, path := range paths {
		if record, err := d.Get(strings.TrimSuffix(filepath.Base(path), ".json")); err != nil {
			log.Warn("record skipped", "error", err)
		} else {
			records = append(records, record)
		}
	}
	return records
}

// Delete removes a record if it can.
func (d Dir[T]) Delete(id string) { os.Remove(d.path(id)) }
