package audit

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Actions that a log records about itself.
const (
	actionPrune   = "PruneAuditLog"
	actionRecover = "RecoverAuditLog"
	actionDrop    = "DropAuditRecords"
	// keptFrom is the detail of actionPrune that names the oldest remaining record.
	keptFrom = "keptFrom"
)

const (
	maxSegment = 8 << 20
	// headFile names the last synced record, so that a restart does not hide a truncation.
	headFile = "head"
)

// writer appends to the files of one log. It is not safe for concurrent use.
type writer struct {
	Config
	name, dir string

	head link
	// path, size and day describe the newest file. An empty path starts a new one.
	path  string
	size  int64
	day   string
	dirty bool
}

// resume finds the end of the chain, and removes a line that a crash left incomplete.
func (w *writer) resume() error {
	if err := os.MkdirAll(w.dir, 0o700); err != nil {
		return err
	}
	all, err := segments(w.dir)
	if err != nil {
		return err
	}
	torn := 0
	if len(all) > 0 {
		if torn, err = w.reopen(all[len(all)-1].path); err != nil {
			return err
		}
	}
	if w.head, err = lastLink(all); err != nil {
		return err
	}
	text, _ := os.ReadFile(filepath.Join(w.dir, headFile)) // it is not synced, so it may be missing
	if synced, ok := parseLink(string(text)); ok && synced.seq >= w.head.seq {
		w.head = synced
	}
	if torn > 0 { // A full disk must not prevent the start.
		_ = w.append(ownRecord(actionRecover, resultOK, "droppedBytes", uint64(torn)))
	}
	return nil
}

func (w *writer) reopen(path string) (torn int, _ error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return 0, err
	}
	whole := bytes.LastIndexByte(data, '\n') + 1
	day := field(data, `"time":"`)
	w.path, w.size, w.day = path, int64(whole), string(day[:min(len(day), len(time.DateOnly))])
	if whole == len(data) {
		return 0, nil
	}
	return len(data) - whole, os.Truncate(path, w.size)
}

func lastLink(all []segment) (link, error) {
	for _, s := range slices.Backward(all) {
		lines, err := s.lines()
		if err != nil {
			return link{}, err
		}
		for _, line := range slices.Backward(lines) {
			if last, ok := unseal(line); ok {
				return last, nil
			}
		}
	}
	return link{}, nil
}

func ownRecord(action, result, key string, value uint64) *skerryv1.AuditRecord {
	return &skerryv1.AuditRecord{Action: action, Result: result, Details: map[string]string{key: strconv.FormatUint(value, 10)}}
}

// append writes one record. It opens the file each time, because records would
// vanish with an open file that somebody replaced.
func (w *writer) append(r *skerryv1.AuditRecord) error {
	now := w.Now().UTC()
	r.Time, r.Coordinator, r.Log = timestamppb.New(now), w.Coordinator, w.name
	line, next, err := seal(r, w.head)
	if err != nil {
		return err
	}
	if day := now.Format(time.DateOnly); w.path == "" || day != w.day || w.size >= min(maxSegment, w.MaxBytes/8) {
		if err := w.sync(); err != nil {
			return err
		}
		w.path, w.size, w.day = filepath.Join(w.dir, segmentName(next.seq)), 0, day
	}
	f, err := os.OpenFile(w.path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // sync reports write errors
	if _, err := f.Write(line); err != nil {
		return errors.Join(err, f.Truncate(w.size))
	}
	w.head, w.size, w.dirty = next, w.size+int64(len(line)), true
	return nil
}

// sync makes the records durable, and then notes the last one.
func (w *writer) sync() error {
	if !w.dirty {
		return nil
	}
	w.dirty = false
	for _, path := range []string{w.path, w.dir} {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		if err := errors.Join(f.Sync(), f.Close()); err != nil {
			return err
		}
	}
	return os.WriteFile(filepath.Join(w.dir, headFile), []byte(w.head.String()), 0o600)
}

// prune removes the files past the retention. It records that first, so that
// verification can distinguish it from a deletion.
func (w *writer) prune() error {
	all, err := segments(w.dir)
	if err != nil || len(all) < 2 {
		return err
	}
	keep, total := len(all)-1, w.size
	for ; keep > 0; keep-- {
		info, err := os.Stat(all[keep-1].path)
		if err != nil {
			return err
		}
		if total += info.Size(); total > w.MaxBytes || w.Now().Sub(info.ModTime()) > w.MaxAge {
			break
		}
	}
	if keep == 0 {
		return nil
	}
	if err := errors.Join(w.append(ownRecord(actionPrune, resultOK, keptFrom, all[keep].first)), w.sync()); err != nil {
		return err
	}
	for _, s := range all[:keep] {
		if err := os.Remove(s.path); err != nil {
			return err
		}
	}
	return nil
}
