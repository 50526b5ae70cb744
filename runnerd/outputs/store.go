// Package outputs keeps long results of tools for the agents that got them, in
// a bounded number, size and time.
package outputs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"skerry.internal/internal/base/atomicfile"
	"skerry.internal/internal/base/lazyre"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
)

// Limits of what is kept.
const (
	MaxBytes = 4 << 20 // of one output

	keptOutputs = 200 // of an agent
	keptBytes   = 32 << 20
	sweepEvery  = time.Hour
)

// agentName is what the coordinator lets agents be called; it is a safe name of
// a directory.
var agentName = lazyre.New(`^[a-z0-9][a-z0-9._-]{0,62}$`)

// Store keeps outputs as files, a directory for each agent.
type Store struct {
	dir  string
	keep time.Duration
	now  func() time.Time
	// logReads has one element for each ReadLog in flight.
	logReads chan struct{}

	mu    sync.Mutex
	swept time.Time
	reads map[string]*reading
}

// Open uses dir, and keeps an output for as long as keep.
func Open(dir string, keep time.Duration) (*Store, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("outputs: %w", err)
	}
	return &Store{dir: dir, keep: keep, now: time.Now, logReads: make(chan struct{}, maxLogReads), reads: make(map[string]*reading)}, nil
}

// Save keeps a text of the agent's under a new id of kind ids.Output. It is
// durable. What is then too much goes, the oldest first.
func (s *Store) Save(agent, ref, text string) error {
	if text == "" {
		return problem.Invalid("text", "save something", "is empty")
	}
	if len(text) > MaxBytes {
		return problem.Limit("text", fmt.Sprintf("%d bytes", MaxBytes), "write it to a file of the workspace")
	}
	if !agentName.MatchString(agent) {
		return problem.Invalid("agent", "call through a coordinator", "is not an agent name")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	dir := filepath.Join(s.dir, agent)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("save output: %w", err)
	}
	if err := atomicfile.Write(filepath.Join(dir, ref), []byte(text), 0o600); err != nil {
		return fmt.Errorf("save output: %w", err)
	}
	if now := s.now(); now.Sub(s.swept) >= sweepEvery {
		s.swept = now
		return s.sweep()
	}
	return s.trim(dir)
}

// sweep trims the outputs of all agents.
func (s *Store) sweep() error {
	agents, err := os.ReadDir(s.dir)
	for _, a := range agents {
		err = errors.Join(err, s.trim(filepath.Join(s.dir, a.Name())))
	}
	return err
}

// trim removes what is too old or beyond the limits; names sort by time.
func (s *Store) trim(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return fmt.Errorf("trim outputs: %w", err)
	}
	kept, bytes := 0, int64(0)
	for _, e := range slices.Backward(entries) {
		id, err := ids.Parse(ids.Output, e.Name())
		info, statErr := e.Info()
		if err == nil && statErr == nil {
			kept++
			bytes += info.Size()
			if kept <= keptOutputs && bytes <= keptBytes && s.now().Sub(id.Time()) <= s.keep {
				continue
			}
		}
		delete(s.reads, e.Name())
		if err := os.Remove(filepath.Join(dir, e.Name())); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("trim outputs: %w", err)
		}
	}
	return nil
}

// load gives an output of the agent's own.
func (s *Store) load(agent, ref string) (string, error) {
	_, err := ids.Parse(ids.Output, ref)
	if err == nil && agentName.MatchString(agent) {
		var b []byte
		if b, err = os.ReadFile(filepath.Join(s.dir, agent, ref)); err == nil {
			return string(b), nil
		}
		if !errors.Is(err, fs.ErrNotExist) {
			return "", fmt.Errorf("read output: %w", err)
		}
	}
	e := problem.Missing("ref", "no such output, or it has expired: the runner's keep_logs decides how long one is kept")
	e.Remedy = "make the call that gave it again"
	return "", e
}

// Dir returns the directory of an agent's outputs, or "" for an invalid name.
func (s *Store) Dir(agent string) string {
	if !agentName.MatchString(agent) {
		return ""
	}
	return filepath.Join(s.dir, agent)
}

// Erase removes all outputs of an agent.
func (s *Store) Erase(agent string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return os.RemoveAll(s.Dir(agent))
}
