package slurmjob

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"os/signal"
	"strconv"
	"sync"
	"syscall"
	"time"

	"skerry.internal/cmd/runnerd/internal/pilot"
	"skerry.internal/internal/format/batch"
	"skerry.internal/internal/format/slurm"
	"skerry.internal/runnerd"
)

const (
	// killWait is Slurm's default time between SIGTERM and SIGKILL.
	killWait = 30 * time.Second
	// Slurm may send the warning signal a minute early, and clocks differ.
	earlyWarning = 90 * time.Second
)

// watcher keeps a daemon's allocation equal to Slurm's view of the job. It has to poll,
// because a batch script gets no signal when its limit changes or a grace time starts.
type watcher struct {
	handover   time.Duration
	job        int
	terminated <-chan struct{}
	warnings   chan os.Signal

	// mu orders the changes of the allocation.
	mu sync.Mutex
	// end is the last one that Slurm reported, or zero.
	end             time.Time
	failing, killed bool
}

// Watch starts to catch the warning signal. terminated ends with SIGTERM.
func (Scheduler) Watch(terminated context.Context, cfg runnerd.Pilot) pilot.Watcher {
	w := &watcher{handover: cfg.Handover.D(), terminated: terminated.Done(), warnings: make(chan os.Signal, 1)}
	w.job, _ = strconv.Atoi(os.Getenv("SLURM_JOB_ID")) // the parent has checked it
	if seconds, err := strconv.ParseInt(cfg.Expires, 10, 64); err == nil {
		w.end = time.Unix(seconds, 0)
	}
	signal.Notify(w.warnings, syscall.SIGUSR1, syscall.SIGWINCH) // the second is that of a job with several nodes
	return w
}

// Run follows the job until ctx ends.
func (w *watcher) Run(ctx context.Context, d *runnerd.Daemon) error {
	if w.isTerminated() && !d.Ready() {
		return errors.New("the job was ended while the daemon started")
	}
	// A change is noticed while half of the handover time is left, if that is not too short.
	poll := time.NewTicker(min(max(w.handover/2, 5*time.Second), time.Minute))
	defer poll.Stop()
	var polling sync.WaitGroup
	defer polling.Wait()
	polling.Go(func() {
		for {
			select {
			case <-poll.C:
				w.refresh(ctx, d, false)
			case <-w.warnings:
				w.refresh(ctx, d, true)
			case <-ctx.Done():
				return
			}
		}
	})
	w.awaitTermination(ctx, d)
	return nil
}

// awaitTermination takes SIGCONT as a notice: Slurm sends it to all processes before it sends SIGTERM to any.
func (w *watcher) awaitTermination(ctx context.Context, d *runnerd.Daemon) {
	notices := make(chan os.Signal, 1)
	signal.Notify(notices, syscall.SIGCONT)
	defer signal.Stop(notices)
	for {
		select {
		case <-notices:
			d.SetAllocation(runnerd.Allocation{Signalled: true})
		case <-w.terminated:
			d.SetAllocation(runnerd.Allocation{Signalled: true})
			w.refresh(ctx, d, false)
			return
		case <-ctx.Done():
			return
		}
	}
}

// Confirm is runnerd.Deps.ConfirmAllocation. It asks twice, because a request times out
// if the job is suspended meanwhile.
func (w *watcher) Confirm(ctx context.Context, d *runnerd.Daemon) {
	if !w.refresh(ctx, d, false) {
		w.refresh(ctx, d, false)
	}
}

// refresh applies Slurm's view, and reports whether it got one. Without one, the known
// end stays, and a warning signal is believed. SIGTERM overrides both.
func (w *watcher) refresh(ctx context.Context, d *runnerd.Daemon, warning bool) bool {
	term, err := w.ask(ctx)
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.killed || ctx.Err() != nil:
		return true
	case w.isTerminated():
		w.killed = true
		end := runnerd.Allocation{Expires: time.Now().Add(min(killWait, w.handover)), Message: "Slurm ended the job"}
		end.Reason = killReason(ctx, w.term)
		if end.Reason == "" {
			end.Reason, end.Message = batch.Cancelled, "the pilot got SIGTERM, and the job's log does not say why"
		}
		d.SetAllocation(end)
		return true
	case err != nil && warning:
		d.SetAllocation(w.warned(time.Now()))
	case err == nil && term.Preempted:
		d.SetAllocation(runnerd.Allocation{Expires: term.End, Reason: batch.Preempted, Message: "Slurm preempted the job"})
		w.end = term.End
	case err == nil && !term.Ending:
		d.SetAllocation(runnerd.Allocation{Expires: term.End})
		w.end = term.End
	}
	if err != nil && !w.failing {
		slog.WarnContext(ctx, "cannot ask Slurm for the job's end; the last known one applies", "error", err)
	}
	w.failing = err != nil
	return err == nil
}

// ask gives up at SIGTERM, which leaves no time to wait.
func (w *watcher) ask(ctx context.Context) (slurm.Term, error) {
	if w.isTerminated() {
		return slurm.Term{}, context.Canceled
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-w.terminated:
			cancel()
		case <-ctx.Done():
		}
	}()
	return w.term(ctx)
}

func (w *watcher) term(ctx context.Context) (slurm.Term, error) { return client().Term(ctx, w.job) }

func (w *watcher) isTerminated() bool {
	select {
	case <-w.terminated:
		return true
	default:
		return false
	}
}

// warned keeps the known end, unless the warning shows that the job was shortened.
func (w *watcher) warned(now time.Time) runnerd.Allocation {
	a := runnerd.Allocation{Reason: batch.TimeLimit, Message: "the job is near its time limit"}
	if end := now.Add(w.handover); w.end.IsZero() || w.end.After(end.Add(earlyWarning)) {
		a.Expires = end
	}
	return a
}
