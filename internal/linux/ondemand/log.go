package ondemand

import (
	"cmp"
	"encoding/binary"
	"math"
	"os"
	"path/filepath"
	"sync"
	"time"
)

// logFile is in a supervisor's directory. It has records of three 64-bit numbers, and times in Unix
// nanoseconds. Its space is allocated at the start, so that a full disk hides no fault.
const logFile = "image-reads"

// The records. Each has the first and the last time of its event.
const (
	recordFailed = iota
	recordStalled
	recordEnded
	// recordStopped says that the server was suspended when it was dismissed.
	recordStopped
	// recordWaiting has only the start of the current wait, or 0.
	recordWaiting
	// recordWaits is the first of the periods with waits, which also have their sum.
	recordWaits

	maxRecords = 2048
	recordSize = 24
)

type record struct{ First, Last, Waited int64 }

func (r record) write(log *os.File, i int) {
	data, _ := binary.Append(nil, binary.LittleEndian, r) // it has a fixed size
	_, _ = log.WriteAt(data, int64(i)*recordSize)         // a failed disk marks the result too
}

func createLog(dir string) (supervisor, server *os.File, err error) {
	name := filepath.Join(dir, logFile)
	if err := os.WriteFile(name, make([]byte, maxRecords*recordSize), 0o600); err != nil {
		return nil, nil, err
	}
	if server, err = openLocked(name, serverLock); err != nil {
		return nil, nil, err
	}
	if supervisor, err = openLocked(name, supervisorLock); err != nil {
		_ = server.Close()
	}
	return supervisor, server, err
}

func recordEnd(log *os.File) {
	const unnoticed = time.Second // a command can fail of it first
	record{First: time.Now().Add(-unnoticed).UnixNano(), Last: math.MaxInt64}.write(log, recordEnded)
}

// Log is a server's account of the reads that it could not serve by itself. It is safe for concurrent use.
type Log struct {
	file *os.File

	mu     sync.Mutex
	events [recordEnded]record
	// waiting counts the reads in flight, and since is the start of the wait that period lacks.
	waiting int
	since   int64
	// period is the latest one, and follows so many earlier ones.
	period  record
	earlier int
}

// NewLog writes to the file that a server has inherited.
func NewLog(file *os.File) *Log {
	adoptLock(file)
	return &Log{file: file}
}

// Begin starts a wait. Concurrent ones count once.
func (l *Log) Begin() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.waiting++
	if l.waiting == 1 {
		l.since = time.Now().UnixNano()
		record{First: l.since}.write(l.file, recordWaiting)
	}
}

// End ends a wait.
func (l *Log) End() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.waiting--
	if l.waiting > 0 {
		return
	}
	// The pause that ends a period doubles as the log fills, up to five minutes.
	gap := int64(10*time.Millisecond) << (l.earlier / 128)
	if l.period.First != 0 && l.since-l.period.Last > gap && recordWaits+l.earlier+1 < maxRecords {
		l.earlier++
		l.period = record{}
	}
	now := time.Now().UnixNano()
	l.period = record{First: cmp.Or(l.period.First, l.since), Last: now, Waited: l.period.Waited + max(now-l.since, 0)}
	l.period.write(l.file, recordWaits+l.earlier)
	record{}.write(l.file, recordWaiting)
}

// StillWaiting is called several times a second for a read that began at a time.
func (l *Log) StillWaiting(began time.Time) {
	if time.Since(began) >= stall {
		l.note(recordStalled)
	}
}

// Fail must precede the error that a read returns to the sandbox.
func (l *Log) Fail() { l.note(recordFailed) }

func (l *Log) note(event int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now().UnixNano()
	l.events[event] = record{First: cmp.Or(l.events[event].First, now), Last: now}
	l.events[event].write(l.file, event)
}
