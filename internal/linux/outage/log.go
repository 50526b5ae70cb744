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
	logFile = "outages.json"
	// maxFailures limits the log. Further failures extend the last.
	maxFailures = 64
)

// Failure is a request that failed. It waited from From to To.
type Failure struct {
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
	// What names the request, such as "a lookup of example.org".
	What string `json:"what"`
}

// Log has a sandbox's failures. It is safe for concurrent use.
type Log struct {
	// Dir is the supervisor's.
	Dir string

	mu       sync.Mutex
	failures []Failure
	unsaved  bool
}

func (l *Log) add(from time.Time, what string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.unsaved = true
	if len(l.failures) == maxFailures {
		l.failures[maxFailures-1].To = time.Now()
		return
	}
	l.failures = append(l.failures, Failure{from, time.Now(), what})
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
	if os.WriteFile(name+".new", data, 0o600) == nil {
		l.unsaved = os.Rename(name+".new", name) != nil
	}
}

// Find describes a failure in one of the supervisors' directories while a command ran, or returns "".
// The zero time as to means that it still runs.
func Find(from, to time.Time, dirs ...string) string {
	for _, dir := range dirs {
		if dir == "" {
			continue
		}
		data, err := os.ReadFile(filepath.Join(dir, logFile))
		if err != nil {
			continue
		}
		var failures []Failure
		if json.Unmarshal(data, &failures) != nil { // a power loss has cut it short
			return describe("a request")
		}
		during := func(f Failure) bool { return !f.To.Before(from) && (to.IsZero() || !f.From.After(to)) }
		if i := slices.IndexFunc(failures, during); i >= 0 {
			return describe(failures[i].What)
		}
	}
	return ""
}

func describe(what string) string { return what + " failed because the runner's daemon was down" }
