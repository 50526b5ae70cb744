package outbox

import (
	"bytes"
	"errors"
	"os"
	"sync"

	"google.golang.org/protobuf/encoding/protodelim"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// minAppends is how many records are appended, at least, before the file is written again.
const minAppends = 1000

// file is a sequence of InstanceRecord messages, each after its length.
type file struct {
	path string

	mu sync.Mutex
	// appends may follow before it is written again. It is 0 if its end may be incomplete.
	appends int
}

// read returns the records before the first damaged one.
func (f *file) read() (all []*skerryv1.InstanceRecord) {
	data, _ := os.ReadFile(f.path) // most runners have none
	for in := bytes.NewReader(data); ; {
		r := &skerryv1.InstanceRecord{}
		if protodelim.UnmarshalFrom(in, r) != nil || r.Id == "" {
			return all
		}
		all = append(all, r)
	}
}

// add appends r, or writes all records, which include it.
func (f *file) add(r *skerryv1.InstanceRecord, all func() []*skerryv1.InstanceRecord) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.appends > 0 && write(f.path, os.O_APPEND, r) == nil {
		f.appends--
		return nil
	}
	return f.rewrite(all())
}

// replace removes the file first, so that the old records are gone even on a full disk.
func (f *file) replace(all func() []*skerryv1.InstanceRecord) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := os.Remove(f.path); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return f.rewrite(all())
}

// rewrite needs mu.
func (f *file) rewrite(all []*skerryv1.InstanceRecord) error {
	f.appends = 0
	if err := write(f.path+".new", os.O_CREATE|os.O_TRUNC, all...); err != nil {
		return err
	}
	if err := os.Rename(f.path+".new", f.path); err != nil {
		return err
	}
	f.appends = max(minAppends, len(all))
	return nil
}

func write(path string, flag int, records ...*skerryv1.InstanceRecord) error {
	var data bytes.Buffer
	for _, r := range records {
		if _, err := protodelim.MarshalTo(&data, r); err != nil {
			return err
		}
	}
	out, err := os.OpenFile(path, os.O_WRONLY|flag, 0o600)
	if err != nil {
		return err
	}
	_, err = data.WriteTo(out)
	return errors.Join(err, out.Close())
}
