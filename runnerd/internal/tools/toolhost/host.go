package toolhost

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/launch"
	"skerry.internal/runnerd/internal/exec/supervised"
)

// Grant is what a worker's sandbox gets.
type Grant struct {
	// Settings reach the worker as JSON.
	Settings any
	launch.Grant
	// API lets the worker reach the coordinator.
	API bool
}

// Config of a Host.
type Config struct {
	Dir      string
	Max      int
	Grant    func(worker string) (Grant, error)
	Launcher *launch.Launcher
	// API leads to a coordinator and must add no credentials.
	API http.RoundTripper
	Log *slog.Logger
}

// Key identifies a worker. UID is negative if the daemon is not root.
type Key struct {
	Workspace, Worker string
	UID, GID          int
}

func (k Key) id() string {
	return fmt.Sprintf("tool-%.12x", sha256.Sum256([]byte(k.Workspace+"/"+k.Worker)))
}

// Host starts workers on demand.
type Host struct {
	cfg      Config
	api      *http.Server
	closed   <-chan struct{}
	stop     func()
	watchers sync.WaitGroup

	mu      sync.Mutex
	workers map[string]*worker
}

// Open finds the workers that an earlier daemon left running.
func Open(ctx context.Context, cfg Config) (*Host, error) {
	for _, name := range []string{"", "run", "state", "api"} {
		dir := filepath.Join(cfg.Dir, name)
		if err := errors.Join(os.MkdirAll(dir, 0o711), os.Chmod(dir, 0o711)); err != nil {
			return nil, err
		}
	}
	api, err := serveAPI(filepath.Join(cfg.Dir, "api"), cfg.API)
	if err != nil {
		return nil, fmt.Errorf("tool workers: %w", err)
	}
	closed := make(chan struct{})
	h := &Host{cfg: cfg, api: api, closed: closed, stop: sync.OnceFunc(func() { close(closed) }), workers: map[string]*worker{}}
	return h, h.resume(ctx)
}

// Live reports whether id names the sandbox of a running worker.
func (h *Host) Live(id string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.workers[id] != nil
}

// Busy counts the workers that have a call or background work.
func (h *Host) Busy() (n int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, w := range h.workers {
		if !w.quiet.Load() {
			n++
		}
	}
	return n
}

// Close releases the workers. Busy ones continue.
func (h *Host) Close() {
	h.mu.Lock()
	h.stop()
	h.mu.Unlock()
	h.watchers.Wait()
	_ = h.api.Close()
}

// Call passes a call to its worker, which it starts if necessary.
func (h *Host) Call(ctx context.Context, key Key, req *skerryv1.CallWorkerRequest) (*skerryv1.CallWorkerResponse, error) {
	for range 3 { // a worker may exit just before it is held
		w, err := h.get(ctx, key)
		if err != nil {
			return nil, err
		}
		if err = w.hold(ctx); errors.Is(err, errExited) {
			continue
		} else if err != nil {
			return nil, err
		}
		return w.call(ctx, h.cfg.Log, req)
	}
	return nil, problem.New(connect.CodeUnavailable, problem.ToolUnavailable, "ask the operator to check the runner's log", "the %s worker cannot start", key.Worker)
}

func (h *Host) get(ctx context.Context, key Key) (*worker, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	select {
	case <-h.closed:
		return nil, problem.New(connect.CodeUnavailable, problem.ShuttingDown, "repeat the call", "the runner is stopping").Retry()
	default:
	}
	if w := h.workers[key.id()]; w != nil {
		return w, nil
	}
	grant, err := h.cfg.Grant(key.Worker)
	if err != nil {
		return nil, err
	}
	if len(h.workers) >= h.cfg.Max {
		for _, w := range h.workers {
			go w.release()
		}
		return nil, problem.Limit("", fmt.Sprintf("%d tool workers", h.cfg.Max), "repeat the call, or ask the operator to raise tools.max_workers").Retry()
	}
	p, err := h.start(context.WithoutCancel(ctx), key, grant)
	if err != nil {
		return nil, err
	}
	return h.watch(ctx, key, p), nil
}

// watch registers a worker until it exits. The caller holds mu.
func (h *Host) watch(ctx context.Context, key Key, p *supervised.Process) *worker {
	w := newWorker(p)
	h.workers[key.id()] = w
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	h.watchers.Go(func() {
		defer cancel()
		select {
		case <-h.closed:
			// An idle worker exits now, and its directory can still be removed.
			go w.release()
			select {
			case <-time.After(time.Second):
			case <-w.exited:
			}
		case <-w.exited:
		}
	})
	h.watchers.Go(func() {
		defer w.release()
		defer close(w.exited)
		exit, ok := p.Wait(ctx)
		if !ok {
			return
		}
		if exit.Code == nil || *exit.Code != 0 {
			h.cfg.Log.Warn("tool worker failed", "worker", key.Worker, "workspace", key.Workspace, "verdict", exit.Kind, "detail", exit.Detail, "output", output(h.runDir(key.id())))
		}
		h.remove(p, key.id())
		h.mu.Lock()
		defer h.mu.Unlock()
		delete(h.workers, key.id())
	})
	return w
}
