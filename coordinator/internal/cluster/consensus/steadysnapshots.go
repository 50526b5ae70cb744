package consensus

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"
)

// forceEvery is how many bytes of a snapshot may wait in memory for the disk.
// The library forces all at the end: hundreds of MiB, for which each write of the
// log would wait.
const forceEvery = 4 << 20

// steadySnapshots is the library's store of snapshots in files, which go to the
// disk while they are written.
type steadySnapshots struct {
	*raft.FileSnapshotStore
	dir string
	// force writes what a file has in memory to the disk; for tests.
	force func(*os.File) error
}

func newSteadySnapshots(store *raft.FileSnapshotStore, dir string) steadySnapshots {
	return steadySnapshots{store, dir, writeBack}
}

// writeBack leaves the file's description to the end, as it costs the journal of
// the file system a commit.
func writeBack(f *os.File) error {
	err := unix.SyncFileRange(int(f.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WAIT_BEFORE|unix.SYNC_FILE_RANGE_WRITE|unix.SYNC_FILE_RANGE_WAIT_AFTER)
	if errors.Is(err, unix.ENOSYS) || errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ESPIPE) {
		return f.Sync()
	}
	return err
}

// Create implements raft.SnapshotStore.
func (s steadySnapshots) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration, configurationIndex uint64, trans raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.FileSnapshotStore.Create(version, index, term, configuration, configurationIndex, trans)
	if err != nil {
		return nil, err
	}
	// The library names neither: where it puts them elsewhere one day, snapshots
	// are written as before.
	file, err := os.Open(filepath.Join(s.dir, sink.ID()+".tmp", "state.bin"))
	if err != nil {
		return sink, nil //nolint:nilerr // as said
	}
	return &steadySink{SnapshotSink: sink, file: file, force: s.force}, nil
}

type steadySink struct {
	raft.SnapshotSink
	file    *os.File
	force   func(*os.File) error
	waiting int
}

// Write implements io.Writer.
func (s *steadySink) Write(b []byte) (int, error) {
	n, err := s.SnapshotSink.Write(b)
	if s.waiting += n; err == nil && s.waiting >= forceEvery {
		s.waiting = 0
		err = s.force(s.file)
	}
	return n, err
}

// Close implements io.Closer. Who writes a snapshot closes it, and the library
// does once more.
func (s *steadySink) Close() error { return errors.Join(s.closeFile(), s.SnapshotSink.Close()) }

// Cancel implements raft.SnapshotSink.
func (s *steadySink) Cancel() error { return errors.Join(s.closeFile(), s.SnapshotSink.Cancel()) }

func (s *steadySink) closeFile() error {
	f := s.file
	if s.file = nil; f == nil {
		return nil
	}
	return f.Close()
}
