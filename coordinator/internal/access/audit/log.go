package audit

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"skerry.internal/coordinator/internal/base/rpcerr"
)

const (
	queueSize = 1024
	// queueWait is how long a call waits for a stalled disk before its record is dropped.
	queueWait  = time.Second
	syncEvery  = time.Second
	pruneEvery = time.Hour
)

// Config describes the audit logs of one coordinator.
type Config struct {
	Dir         string
	Coordinator string
	MaxBytes    int64
	MaxAge      time.Duration
	Now         func() time.Time
	Logger      *slog.Logger
}

// Logs are a coordinator's two chains. Callers without valid credentials have their
// own, so that they cannot displace other records.
type Logs struct{ calls, unauthenticated *chainLog }

// Open resumes or creates the logs. Run must follow.
func Open(cfg Config) (*Logs, error) {
	small := cfg
	small.MaxBytes /= 16
	l := &Logs{newLog(cfg, "calls"), newLog(small, "unauthenticated")}
	for _, log := range l.all() {
		if err := log.writer.resume(); err != nil {
			return nil, fmt.Errorf("open audit log: %w", err)
		}
	}
	return l, nil
}

func (l *Logs) all() []*chainLog { return []*chainLog{l.calls, l.unauthenticated} }

// Run writes records until ctx ends, and then those that are still queued.
func (l *Logs) Run(ctx context.Context) {
	var running sync.WaitGroup
	for _, log := range l.all() {
		running.Go(func() { log.run(ctx) })
	}
	running.Wait()
}

// chainLog keeps masking, hashing and disk access off the path of calls.
type chainLog struct {
	// source is COORDINATOR/LOG.
	source  string
	writer  writer
	queue   chan func()
	stopped chan struct{}
	dropped atomic.Uint64
	// files is held for reading while no file may be removed.
	files sync.RWMutex
}

func newLog(cfg Config, name string) *chainLog {
	return &chainLog{source: cfg.Coordinator + "/" + name, writer: writer{Config: cfg, name: name, dir: filepath.Join(cfg.Dir, name)},
		queue: make(chan func(), queueSize), stopped: make(chan struct{})}
}

// add queues an entry. Entries that cannot be written are counted in a later record.
func (l *chainLog) add(e entry) {
	write := func() {
		if err := l.writer.append(e.masked()); err != nil && l.dropped.Add(1) == 1 {
			l.writer.Logger.Error("audit record not written", "log", l.writer.name, "error", err)
		}
	}
	select {
	case l.queue <- write:
		return
	default:
	}
	select {
	case l.queue <- write:
	case <-l.stopped:
	case <-time.After(queueWait):
		l.dropped.Add(1)
	}
}

// flush waits for the queued records and returns the last one.
func (l *chainLog) flush(ctx context.Context) (link, error) {
	head, queue := make(chan link, 1), l.queue
	for {
		select {
		case queue <- func() { head <- l.writer.head }:
			queue = nil
		case last := <-head:
			return last, nil
		case <-l.stopped:
			return link{}, rpcerr.ShuttingDown()
		case <-ctx.Done():
			return link{}, ctx.Err()
		}
	}
}

func (l *chainLog) run(ctx context.Context) {
	defer close(l.stopped)
	tick := time.NewTicker(syncEvery)
	defer tick.Stop()
	prunedPath, prunedAt := "", time.Time{}
	for {
		select {
		case do := <-l.queue:
			do()
		case <-tick.C:
			l.settle()
			if (prunedPath != l.writer.path || time.Since(prunedAt) > pruneEvery) && l.files.TryLock() {
				l.report("prune audit log", l.writer.prune())
				l.files.Unlock()
				prunedPath, prunedAt = l.writer.path, time.Now()
			}
		case <-ctx.Done():
			for range len(l.queue) {
				(<-l.queue)()
			}
			l.settle()
			return
		}
	}
}

// settle records the number of dropped records, and syncs.
func (l *chainLog) settle() {
	if n := l.dropped.Swap(0); n > 0 && l.writer.append(ownRecord(actionDrop, resultFailed, "records", n)) != nil {
		l.dropped.Add(n)
	}
	l.report("sync audit log", l.writer.sync())
}

func (l *chainLog) report(what string, err error) {
	if err != nil {
		l.writer.Logger.Error(what, "log", l.writer.name, "error", err)
	}
}
