package execlog

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"skerry.internal/sandbox/supervisor/internal/execdir"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// exitBytes is the space that an Appender reserves, so that it can end its log on a full disk.
const exitBytes = 4096

// Appender writes a log that has no supervisor. Only Size may be called concurrently.
type Appender struct {
	dir  string
	w    *Writer
	exit *execdir.PendingFile
}

// Append creates the log in dir, or continues it.
func Append(dir string, limits wire.LogLimits) (*Appender, error) {
	spec := wire.Spec{Log: limits}
	wire.ApplyDefaults(&spec)
	a := &Appender{dir: dir, w: NewWriter(filepath.Join(dir, execdir.LogDir), spec.Log)}
	err := os.MkdirAll(a.w.dir, 0o700)
	if err == nil {
		err = a.w.resume(dir)
	}
	if err == nil {
		a.exit, err = execdir.NewPendingFile(dir, execdir.ExitFile)
	}
	if err != nil {
		return nil, err
	}
	_ = a.exit.Reserve(exitBytes) // End tries without it
	return a, nil
}

// resume counts the existing segments as finished. What they lack counts as standard output.
func (w *Writer) resume(execution string) (err error) {
	if w.stats, err = ScanStats(execution); err != nil {
		return err
	}
	w.stats.StdoutBytes += w.stats.DroppedBytes
	starts, err := listSegments(w.dir)
	for _, start := range starts {
		info, err := os.Stat(segmentPath(w.dir, start))
		switch {
		case err != nil:
			return err
		case start == w.stats.TotalBytes: // it has no whole frame, and is overwritten
		case !w.headFull:
			w.headSize += info.Size()
			w.headFull = w.headSize >= w.limits.HeadBytes
		default:
			w.done, w.tailSize = append(w.done, segment{start: start, size: info.Size()}), w.tailSize+info.Size()
		}
	}
	return err
}

// Write appends bytes of a stream. What the disk does not take becomes a gap.
func (a *Appender) Write(stream Stream, data []byte, at time.Time) {
	for frame := range slices.Chunk(data, maxFrame) {
		a.w.Commit(stream, copy(a.w.Payload(), frame), at)
	}
}

// Size is the cursor at the end of the log.
func (a *Appender) Size() uint64 { return a.w.Snapshot().TotalBytes }

// Close releases the files. With end, it also tells readers that nothing follows.
func (a *Appender) Close(end bool) error {
	err := a.w.Close()
	if !end {
		a.exit.Close()
		return err
	}
	return errors.Join(err, execdir.WriteExit(a.dir, wire.Exit{Kind: wire.KindExited, Log: a.w.Snapshot()}, a.exit))
}
