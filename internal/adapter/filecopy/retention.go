package filecopy

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// batchTime starts the name of one copy's backups, so that those sort by age.
const batchTime = "20060102T150405.000Z"

func batchMade(name string) (time.Time, bool) {
	stamp, _, _ := strings.Cut(name, "-")
	made, err := time.Parse(batchTime, stamp)
	return made, err == nil
}

// retentionLimits apply to one directory of backups. Beyond bytes, the oldest files above large go
// first, so that a series of large results does not displace a small edit.
type retentionLimits struct {
	age          time.Duration
	bytes, large int64
}

var retention = retentionLimits{age: 30 * 24 * time.Hour, bytes: 10 << 30, large: 1 << 20}

type backupFile struct {
	path string
	size int64
}

// apply leaves the batch current, and all that is no batch. It ignores errors, because the next copy tries again.
func (l retentionLimits) apply(dir, current string, now time.Time) {
	var total int64
	var large, small []backupFile
	batches, _ := os.ReadDir(dir)
	for _, batch := range batches {
		made, ok := batchMade(batch.Name())
		if !ok || !batch.IsDir() {
			continue
		}
		if now.Sub(made) > l.age {
			_ = os.RemoveAll(filepath.Join(dir, batch.Name()))
			continue
		}
		for _, f := range filesBelow(filepath.Join(dir, batch.Name())) {
			total += f.size
			switch {
			case batch.Name() == current:
			case f.size > l.large:
				large = append(large, f)
			default:
				small = append(small, f)
			}
		}
	}
	removeOldest(large, total-l.bytes)
	removeOldest(small, sizeOf(small)-l.bytes) // a large current batch displaces none of them
}

func sizeOf(files []backupFile) (total int64) {
	for _, f := range files {
		total += f.size
	}
	return total
}

func removeOldest(files []backupFile, excess int64) {
	for _, f := range files {
		if excess > 0 && os.Remove(f.path) == nil {
			excess -= f.size
		}
	}
}

func filesBelow(dir string) (files []backupFile) {
	_ = filepath.WalkDir(dir, func(p string, e fs.DirEntry, _ error) error {
		if e == nil || !e.Type().IsRegular() {
			return nil
		}
		if info, err := e.Info(); err == nil {
			files = append(files, backupFile{p, info.Size()})
		}
		return nil
	})
	return files
}
