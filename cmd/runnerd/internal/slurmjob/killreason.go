package slurmjob

import (
	"context"
	"os"
	"time"

	"skerry.internal/internal/format/batch"
	"skerry.internal/internal/format/slurm"
)

const (
	// reasonWait must be shorter than the 4 s for which the daemon holds back the ends of signalled commands.
	reasonWait = 2 * time.Second
	// The log is polled, because a shared file system does not report another node's writes.
	logPoll = 50 * time.Millisecond
)

// killReason returns why the pilot got SIGTERM, or "" if Slurm does not say so in time.
//
// For a batch script, Slurm logs the cause before it sends the signal. For a step, only the first
// node logs it, so another node's signal can come first. A step also gets SIGTERM at the start of a
// preemption's grace time, which the log shows as a plain cancellation, so squeue takes precedence.
func killReason(ctx context.Context, squeue func(context.Context) (slurm.Term, error)) string {
	jobLog := os.Getenv(slurm.JobLogVariable)
	if inStep := jobLog != ""; !inStep {
		return slurm.KillReason(logTail("/proc/self/fd/2"))
	}
	ctx, cancel := context.WithTimeout(ctx, reasonWait)
	defer cancel()
	term, err := squeue(ctx)
	if err != nil { // Slurm's signals to the job can also end squeue
		term, err = squeue(ctx)
	}
	if err == nil && term.Preempted {
		return batch.Preempted
	}
	for {
		reason := slurm.KillReason(logTail(jobLog))
		if reason != "" || ctx.Err() != nil {
			return reason
		}
		time.Sleep(logPoll)
	}
}

// logTail returns the end of the job's output, if that is a file.
func logTail(path string) []byte {
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() {
		return nil
	}
	f, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer f.Close()
	tail := make([]byte, 8<<10)
	n, _ := f.ReadAt(tail, max(0, info.Size()-int64(len(tail))))
	return tail[:n]
}
