package consensus

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	bbolterrors "go.etcd.io/bbolt/errors"
	"golang.org/x/sys/unix"

	"skerry.internal/internal/format/boltfile"
	"skerry.internal/internal/telemetry/panics"
)

// ErrDamagedLog is documented in package coordinator.
var ErrDamagedLog = errors.New("the raft log is damaged")

func damagedLog(path string, cause any) error {
	return fmt.Errorf("%s: %w (%v); in a cluster, move data_dir away, run skerry cluster remove for this name, and join again with a new token; for a single coordinator, restore the last backup",
		path, ErrDamagedLog, cause)
}

// OpenStore opens or makes the log's file. It reads the structure of one that
// exists before the library does, which panics over a broken page, in goroutines
// of its own too, or goes round in circles.
func OpenStore(path string) (store *raftboltdb.BoltStore, err error) {
	if err := os.MkdirAll(filepath.Dir(path), dataDirMode); err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}
	if err := checkLogFile(path); err != nil {
		return nil, err
	}
	defer recoverDamage(path, &err)
	store, err = raftboltdb.New(raftboltdb.Options{Path: path, MsgpackUseNewTimeFormat: true,
		BoltOptions: &bbolt.Options{Timeout: lockWait, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType}})
	return store, openProblem(path, err)
}

func openProblem(path string, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, bbolterrors.ErrTimeout):
		return fmt.Errorf("open %s: %w; stop it, or choose another data_dir", path, ErrDataDirInUse)
	case errors.Is(err, bbolterrors.ErrInvalid), errors.Is(err, bbolterrors.ErrChecksum), errors.Is(err, bbolterrors.ErrVersionMismatch):
		return damagedLog(path, err)
	}
	return fmt.Errorf("open raft log %s: %w", path, err)
}

// recoverDamage turns a panic over the file into an error.
func recoverDamage(path string, err *error) {
	if cause := recover(); cause != nil {
		panics.Report(nil, "opening the Raft log", cause)
		*err = damagedLog(path, cause)
	}
}

// entriesBucket is where the Raft library stores log entries.
const entriesBucket = "logs"

// checkLogFile checks all pages in use and the checksum of each log entry. It skips
// a file that another process has open.
func checkLogFile(path string) error {
	f, err := os.Open(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("open raft log: %w", err)
	}
	defer f.Close()
	if err := unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB); errors.Is(err, unix.EWOULDBLOCK) {
		return nil
	}
	info, err := f.Stat()
	if err != nil || info.Size() == 0 {
		return err
	}
	file := boltfile.New(f, info.Size(), func(d boltfile.Damage) error { return fmt.Errorf("page %d, bucket %q: %s", d.Page, d.Bucket, d.Reason) })
	root, ok := file.AnyRoot()
	if !ok {
		return damagedLog(path, "no valid header")
	}
	err = file.Buckets(root.Page, func(string) {}, func(bucket string, key, value []byte) error {
		if bucket != entriesBucket {
			return nil
		}
		return checkStored(key, value)
	})
	if err != nil {
		return damagedLog(path, err)
	}
	return nil
}
