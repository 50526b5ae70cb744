// Package hostprobe distinguishes a feature that the host lacks from a probe that could
// not finish. Only the first may select a fallback or be cached.
package hostprobe

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"
)

// ErrInconclusive marks a failure that says nothing about the host's features.
var ErrInconclusive = errors.New("the check was interrupted, timed out or ran out of resources")

// causes are also recognized by their text, which is all that another program reports.
var causes = []error{
	ErrInconclusive, context.Canceled, context.DeadlineExceeded, os.ErrDeadlineExceeded,
	syscall.EAGAIN, syscall.ENOMEM, syscall.ENOBUFS, syscall.EMFILE, syscall.ENFILE,
	syscall.EINTR, syscall.ETIMEDOUT, syscall.ETXTBSY, syscall.EDQUOT,
}

// symptoms are how a killed process, its wrapper, the shell, Go and Python report those causes.
// A crash such as SIGILL is not among them: that program does not work on this host.
var symptoms = []string{
	"signal: killed", "signal: terminated", "signal: interrupt", "exit status 137", "exit status 143",
	"cannot fork", "out of memory", "failed to create new os thread", "memoryerror",
}

// Inconclusive reports whether a probe timed out, was killed or ran out of resources.
func Inconclusive(err error) bool {
	if err == nil {
		return false
	}
	// Its text does not count, because bubblewrap prints that when a kind of namespace is disabled.
	if errors.Is(err, syscall.ENOSPC) {
		return true
	}
	text := err.Error()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		text += "\n" + string(exit.Stderr)
	}
	text = strings.ToLower(text)
	for _, cause := range causes {
		if errors.Is(err, cause) || strings.Contains(text, cause.Error()) {
			return true
		}
	}
	return slices.ContainsFunc(symptoms, func(symptom string) bool { return strings.Contains(text, symptom) })
}

const (
	attempts = 3
	interval = 250 * time.Millisecond
)

// Run calls probe until its result is conclusive. After three attempts, or when ctx
// ends, it returns an error that wraps ErrInconclusive and the last failure.
func Run[T any](ctx context.Context, probe func(context.Context) (T, error)) (T, error) {
	result, err := probe(ctx)
	for n := 1; n < attempts && Inconclusive(err); n++ {
		select {
		case <-ctx.Done():
			return result, mark(errors.Join(ctx.Err(), err))
		case <-time.After(interval):
		}
		result, err = probe(ctx)
	}
	return result, mark(err)
}

func mark(err error) error {
	if !Inconclusive(err) || errors.Is(err, ErrInconclusive) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrInconclusive, err)
}

// Output is Run for a program's standard output. The timeout applies to each attempt.
func Output(ctx context.Context, timeout time.Duration, program string, args ...string) ([]byte, error) {
	return Run(ctx, func(ctx context.Context) ([]byte, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return exec.CommandContext(ctx, program, args...).Output()
	})
}
