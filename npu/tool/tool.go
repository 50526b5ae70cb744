// Package tool runs the vendors' command-line tools, which hang, flood or leave
// children behind when a device is ill.
package tool

import (
	"bytes"
	"context"
	"errors"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/npu"
)

// searchPath is what tools find their own helpers by.
const searchPath = "PATH=/usr/local/bin:/usr/local/sbin:/usr/bin:/bin:/usr/sbin:/sbin"

// Command is a tool and its arguments.
type Command struct {
	Path string
	Args []string
	Env  []string // beside PATH and LC_ALL
	// Timeout is the longest that it may run.
	Timeout time.Duration
	// MaxOutput is the most that it may print on both streams, in bytes.
	MaxOutput int
	// Stuck remembers runs that could not be killed; required.
	Stuck *Stuck
	// User runs the tool instead of the daemon's own user, if set.
	User *syscall.Credential
}

// Stuck counts the runs of a tool that hang in the kernel, where no signal ends
// them. While there are some, no more are begun. The zero value is ready.
type Stuck struct{ runs atomic.Int32 }

// afterKill is how long a tool that was killed may take to end.
const afterKill = 3 * time.Second

// Run gives what the tool printed and its exit status, 0 also where a child of it
// keeps the output open, which is then killed. A fault says that it did not run to
// its own end, and that there is no output.
func (c Command) Run(ctx context.Context) (out string, code int, fault *npu.Fault) {
	name := filepath.Base(c.Path)
	if n := c.Stuck.runs.Load(); n > 0 {
		return "", -1, npu.Faultf(npu.ReasonTimeout, "%d earlier runs of %s hang in the kernel and can't be killed; the host may need a restart", n, name)
	}
	limited, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	cmd := exec.CommandContext(limited, c.Path, c.Args...)
	printed := &bounded{left: c.MaxOutput}
	cmd.Stdout, cmd.Stderr = printed, printed
	cmd.Env = append([]string{searchPath, "LC_ALL=C"}, c.Env...)
	cmd.WaitDelay = time.Second // of a child that keeps the output open
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Credential: c.User}
	cmd.Cancel = func() error { return unix.Kill(-cmd.Process.Pid, unix.SIGKILL) }
	ended, err := c.wait(limited, cmd)
	var exit *exec.ExitError
	switch {
	case !ended:
		return "", -1, npu.Faultf(npu.ReasonTimeout, "%s did not end, nor could it be killed: it hangs in the kernel", name)
	case limited.Err() != nil && ctx.Err() == nil:
		return "", -1, npu.Faultf(npu.ReasonTimeout, "%s did not end within %s", name, c.Timeout)
	case ctx.Err() != nil:
		return "", -1, npu.Faultf(npu.ReasonTimeout, "%s: %v", name, ctx.Err())
	case printed.over:
		return "", -1, npu.Faultf(npu.ReasonToolFailed, "%s printed more than %d bytes", name, c.MaxOutput)
	case err == nil, errors.Is(err, exec.ErrWaitDelay):
		return printed.kept.String(), 0, nil
	case errors.As(err, &exit):
		return printed.kept.String(), exit.ExitCode(), nil
	}
	return "", -1, npu.Faultf(npu.ReasonToolMissing, "%v", err)
}

// wait runs the tool, and gives up on it, false, where it outlives its kill.
func (c Command) wait(limited context.Context, cmd *exec.Cmd) (ended bool, err error) {
	done, gone := make(chan error, 1), make(chan struct{})
	go func() {
		defer close(gone)
		err := cmd.Run()
		if errors.Is(err, exec.ErrWaitDelay) { // then the group has members still
			_ = unix.Kill(-cmd.Process.Pid, unix.SIGKILL)
		}
		done <- err
	}()
	select {
	case err = <-done:
		return true, err
	case <-limited.Done():
	}
	select {
	case err = <-done:
		return true, err
	case <-time.After(afterKill):
	}
	c.Stuck.runs.Add(1)
	go func() {
		<-gone
		c.Stuck.runs.Add(-1)
	}()
	return false, nil
}

// bounded keeps the first bytes of an output, and says whether there were more. The
// buffer is no embedded one: its ReadFrom would pass by Write, and by the bound.
type bounded struct {
	kept bytes.Buffer
	left int
	over bool
}

func (b *bounded) Write(p []byte) (int, error) {
	kept := min(len(p), b.left)
	b.kept.Write(p[:kept])
	b.left -= kept
	b.over = b.over || kept < len(p)
	return len(p), nil
}
