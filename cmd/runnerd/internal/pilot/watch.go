package pilot

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"skerry.internal/internal/slurm"
	"skerry.internal/runnerd"
)

const (
	// killWait is Slurm's default time between SIGTERM and SIGKILL.
	killWait = 30 * time.Second
	// Slurm may send the warning signal a minute early, and clocks differ.
	earlyWarning = 90 * time.Second
)

// Watch starts to catch the warning signal. It returns a function that makes a daemon
// leave after that signal, or when terminated ends.
func Watch(terminated context.Context, cfg runnerd.Pilot) func(context.Context, *runnerd.Daemon) error {
	warnings := make(chan os.Signal, 1)
	signal.Notify(warnings, syscall.SIGUSR1)
	return func(ctx context.Context, d *runnerd.Daemon) error {
		if terminated.Err() != nil && !d.Ready() {
			return errors.New("the job was ended while the daemon started")
		}
		for stop := terminated.Done(); ; {
			select {
			case <-warnings:
				d.SetAllocation(warned(cfg, time.Now()))
			case <-stop:
				stop, warnings = nil, nil
				d.SetAllocation(runnerd.Allocation{Expires: time.Now().Add(min(killWait, cfg.Handover.D())),
					Reason: slurm.KillReason(stderrTail()), Message: "Slurm ended the job"})
			case <-ctx.Done():
				return nil
			}
		}
	}
}

// warned keeps the known end, unless the warning shows that the job was shortened.
func warned(cfg runnerd.Pilot, now time.Time) runnerd.Allocation {
	a := runnerd.Allocation{Reason: slurm.TimeLimit, Message: "the job is near its time limit"}
	end := now.Add(cfg.Handover.D())
	if known, err := strconv.ParseInt(cfg.Expires, 10, 64); err != nil || known > end.Add(earlyWarning).Unix() {
		a.Expires = end
	}
	return a
}

// stderrTail returns the end of the job's output file, if there is one.
func stderrTail() []byte {
	info, err := os.Stderr.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return nil
	}
	f, err := os.Open("/proc/self/fd/2")
	if err != nil {
		return nil
	}
	defer f.Close()
	tail := make([]byte, 8<<10)
	n, _ := f.ReadAt(tail, max(0, info.Size()-int64(len(tail))))
	return tail[:n]
}
