package outage

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"
)

const (
	// logFile is the supervisor's, and daemonFile the daemon's.
	logFile, daemonFile = "outages.json", "cutoffs.json"
	// maxFailures limits the log's failures, and separately its idle breaks. Further ones extend the last of their kind.
	maxFailures = 64
	idleBreak   = "the cluster reset a connection that was idle"
)

// Failure is a request that failed. It waited from From to To.
type Failure struct {
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
	// What names the request, such as "a lookup of example.org".
	What string `json:"what"`
	// Cause is set in the daemon's log, where What is a whole sentence.
	Cause string `json:"cause,omitempty"`
	// Idle is set if only idle connections broke, so that no request is known to have failed.
	Idle bool `json:"idle,omitempty"`
}

// Log has a sandbox's failures. It is safe for concurrent use.
type Log struct {
	// Dir is the supervisor's.
	Dir string

	mu       sync.Mutex
	failures []Failure
	unsaved  bool
	// ofDaemon selects daemonFile.
	ofDaemon bool
}

// DaemonLog has the failures that the daemon itself sees. It is beside the supervisor's log.
func DaemonLog(dir string) *Log { return &Log{Dir: dir, ofDaemon: true} }

// Record saves a failure in a DaemonLog, after those of earlier daemons.
func (l *Log) Record(cause, detail string, from time.Time) {
	l.record(Failure{From: from, What: detail, Cause: cause})
}

// RecordIdle is Record for a connection that broke while it was idle.
func (l *Log) RecordIdle(from time.Time) { l.record(Failure{From: from, What: idleBreak, Idle: true}) }

func (l *Log) record(f Failure) {
	l.mu.Lock()
	if l.failures == nil {
		l.failures, _ = readLog(l.Dir, daemonFile) // a power loss ends the sandbox too
	}
	l.mu.Unlock()
	l.append(f)
	l.save()
}

func (l *Log) add(from time.Time, what string) { l.append(Failure{From: from, What: what}) }

func (l *Log) append(f Failure) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.unsaved = true
	f.To = time.Now()
	last, count := -1, 0
	for i, earlier := range l.failures {
		if earlier.Idle == f.Idle {
			last = i
			count++
		}
	}
	// The many connections that one break ends take one place.
	sameBreak := l.ofDaemon && last >= 0 && l.failures[last].Cause == f.Cause && f.From.Before(l.failures[last].To)
	if count >= maxFailures || sameBreak {
		l.failures[last].To = f.To
		return
	}
	l.failures = append(l.failures, f)
}

// save leaves a failure to its next call. The daemon marks a full disk by itself.
func (l *Log) save() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.unsaved {
		return
	}
	data, _ := json.Marshal(l.failures) // it has only times and text
	name := filepath.Join(l.Dir, logFile)
	if l.ofDaemon {
		name = filepath.Join(l.Dir, daemonFile)
	}
	if os.WriteFile(name+".new", data, 0o600) == nil {
		l.unsaved = os.Rename(name+".new", name) != nil
	}
}

// Find describes a failure in one of the supervisors' directories while a command ran, or returns "".
// The zero time as to means that it still runs.
func Find(from, to time.Time, dirs ...string) string {
	f, torn := find(logFile, false, from, to, dirs)
	switch {
	case torn:
		return describe("a request")
	case f.What != "":
		return describe(f.What)
	}
	return ""
}

// FindRecorded is Find for each DaemonLog. It returns the zero value if there is no such failure.
func FindRecorded(from, to time.Time, dirs ...string) Failure {
	f, _ := find(daemonFile, false, from, to, dirs) // the instance's record has the fault too
	return f
}

// FindIdle is Find for connections that broke while they were idle. It reads both logs.
func FindIdle(from, to time.Time, dirs ...string) string {
	for _, file := range []string{logFile, daemonFile} {
		if f, _ := find(file, true, from, to, dirs); f.Idle { // Find reports a torn log
			return idleBreak
		}
	}
	return ""
}

func find(file string, idle bool, from, to time.Time, dirs []string) (_ Failure, torn bool) {
	during := func(f Failure) bool {
		beganInTime := to.IsZero() || !f.From.After(to)
		return f.Idle == idle && beganInTime && !f.To.Before(from)
	}
	for _, dir := range dirs {
		failures, torn := readLog(dir, file)
		if torn {
			return Failure{}, true
		}
		if i := slices.IndexFunc(failures, during); i >= 0 {
			return failures[i], false
		}
	}
	return Failure{}, false
}

// readLog reports whether a power loss has cut the file short.
func readLog(dir, file string) (failures []Failure, torn bool) {
	if dir == "" {
		return nil, false
	}
	if data, err := os.ReadFile(filepath.Join(dir, file)); err == nil {
		torn = json.Unmarshal(data, &failures) != nil
	}
	return failures, torn
}

func describe(what string) string { return what + " failed because the runner's daemon was down" }
