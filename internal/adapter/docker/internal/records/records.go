// Package records keeps what only Docker's API has, as one JSON file per object.
package records

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"skerry.internal/internal/base/clientfile"
)

const suffix = ".json"

// Dir is a directory of records. Their keys must be file names.
type Dir[T any] string

// Put replaces a record atomically.
func (d Dir[T]) Put(key string, record T) error {
	err := os.MkdirAll(string(d), 0o700)
	if err == nil {
		err = clientfile.Write(d.path(key), 0o600, func(f *os.File) error { return json.NewEncoder(f).Encode(record) })
	}
	if err != nil {
		return fmt.Errorf("save the listener's state: %w", err)
	}
	return nil
}

// Get returns os.ErrNotExist for a record that is missing, or that a crash of the host left empty.
func (d Dir[T]) Get(key string) (record T, err error) {
	data, err := os.ReadFile(d.path(key))
	if len(data) == 0 {
		return record, cmp.Or(err, os.ErrNotExist)
	}
	if err := json.Unmarshal(data, &record); err != nil {
		return record, fmt.Errorf("%s is damaged: %w; repair or delete that file", d.path(key), err)
	}
	return record, nil
}

// Delete accepts a record that is missing.
func (d Dir[T]) Delete(key string) error { return os.RemoveAll(d.path(key)) }

// All returns the records in the order of their keys.
func (d Dir[T]) All() (all []T, _ error) {
	entries, err := os.ReadDir(string(d))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	for _, entry := range entries {
		record, err := d.Get(strings.TrimSuffix(entry.Name(), suffix))
		if err == nil {
			all = append(all, record)
		} else if !errors.Is(err, os.ErrNotExist) {
			return nil, err
		}
	}
	return all, nil
}

func (d Dir[T]) path(key string) string { return filepath.Join(string(d), key+suffix) }
