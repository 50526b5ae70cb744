package healthcheck

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
	"time"

	"skerry.internal/sandbox/supervisor"
)

const (
	// maxOutput is what a result keeps. A check that writes more than maxDiscarded blocks until its timeout.
	maxOutput, maxDiscarded = 4 << 10, 16 << 20
	// outputWait only passes if a check has given its pipe to another process.
	outputWait = 2 * time.Second
)

// Result is the end of one check. Code is -1 if it timed out or could not start.
type Result struct {
	Code   int
	Output string
}

// Run runs the check once. An error says nothing about the instance's health.
func (c *Check) Run(ctx context.Context, in supervisor.Instance) (Result, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	status, output, err := capture(ctx, in, c.Argv)
	code := -1
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		output = strings.TrimSuffix(fmt.Sprintf("the check exceeded its timeout of %v: %s", c.Timeout, output), ": ")
	case errors.Is(err, supervisor.ErrNeverStarted):
		output = "the check could not start" + strings.TrimPrefix(err.Error(), supervisor.ErrNeverStarted.Error())
	case err != nil:
		return Result{}, err
	case status.Signaled():
		code = 128 + int(status.Signal())
	default:
		code = status.ExitStatus()
	}
	return Result{code, strings.ToValidUTF8(output[:min(len(output), maxOutput)], "?")}, nil
}

// capture returns the start of what a command writes to both streams.
func capture(ctx context.Context, in supervisor.Instance, argv []string) (syscall.WaitStatus, string, error) {
	null, err := os.Open(os.DevNull)
	if err != nil {
		return 0, "", err
	}
	defer null.Close()
	ours, theirs, err := os.Pipe()
	if err != nil {
		return 0, "", err
	}
	defer ours.Close()
	_ = theirs.Chmod(0o622) // only a check that opens /dev/stdout needs it
	output := make(chan []byte)
	go func() {
		head, _ := io.ReadAll(io.LimitReader(ours, maxOutput)) // the deadline ends both reads
		_, _ = io.CopyN(io.Discard, ours, maxDiscarded)
		output <- head
	}()
	status, err := in.Run(ctx, supervisor.Command{Args: argv, KillRest: true}, int(null.Fd()), int(theirs.Fd()), int(theirs.Fd()))
	theirs.Close()
	_ = ours.SetReadDeadline(time.Now().Add(outputWait)) // a pipe supports it
	return status, string(<-output), err
}
