package supervisor

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/execdir"
	"skerry.internal/sandbox/supervisor/internal/execlog"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// ErrNeverStarted is Wait's answer for an execution whose command was never
// started and, by the void mark now in its directory, never will be.
var ErrNeverStarted = errors.New("execution never started")

// Handle is the daemon's hold on one execution. It owns nothing that needs
// closing, and any number of goroutines may use it.
type Handle struct {
	dir string
	end *shimEnd // nil if the shim isn't our child
	// instanceDir is set if this handle has started a command in that instance, with Spec.Relayed.
	instanceDir string
}

// Dir is the execution's directory.
func (h *Handle) Dir() string { return h.dir }

// Wait returns the verdict once the execution has ended, or ctx's error. For an
// execution that never started it gives ErrNeverStarted; the reason, where
// the shim gave one, is part of the error.
//
// A daemon that has no descriptor left to look with goes on waiting: its own
// distress says nothing about the execution.
func (h *Handle) Wait(ctx context.Context) (Exit, error) {
	awaited.Add(1)
	defer awaited.Add(-1)
	for {
		exit, err := h.wait(ctx)
		if !execdir.Scarce(err) {
			return exit, err
		}
		if err := execdir.Pause(ctx, execdir.BlindInterval); err != nil {
			return Exit{}, fmt.Errorf("wait for execution: %w", err)
		}
	}
}

func (h *Handle) wait(ctx context.Context) (Exit, error) {
	if h.end != nil {
		select {
		case <-h.end.gone:
		case <-ctx.Done():
			return Exit{}, fmt.Errorf("wait for execution: %w", context.Cause(ctx))
		}
		if exit, ok := h.end.reported(); ok {
			return exit, nil
		}
		// Our shim is done: a verdict that exists now is durable.
		if exit, found, err := ReadExit(h.dir); found || err != nil {
			return exit, err
		}
	}
	exit, err := h.waitWithoutChild(ctx)
	if err != nil {
		return Exit{}, fmt.Errorf("wait for execution: %w", err)
	}
	return exit, nil
}

// ShortSummary is like FilteredSummary, but reads no file. It returns false, and leaves the filters
// unused, unless the execution has ended and its supervisor sent the whole log with the verdict.
func (h *Handle) ShortSummary(limit int, outFilter, errFilter Filter) (stdout, stderr StreamSummary, ok bool) {
	exit, ok := h.end.reported()
	if !ok {
		return stdout, stderr, false
	}
	return execlog.SummaryOf(h.end.result.Frames, exit.Log, limit, outFilter, errFilter)
}

// waitWithoutChild goes by the lock alone.
func (h *Handle) waitWithoutChild(ctx context.Context) (Exit, error) {
	for {
		if err := awaitUnlock(ctx, h.dir); err != nil {
			return Exit{}, err
		}
		state, err := resolve(h.dir)
		switch {
		case err != nil:
			return Exit{}, err
		case state == StateRunning:
			continue // a shim that was only about to start
		case state == StateNeverStarted:
			return Exit{}, fmt.Errorf("%w%s", ErrNeverStarted, h.complaint())
		}
		exit, _, err := ReadExit(h.dir)
		return exit, err
	}
}

// awaitUnlock returns when no shim holds the lock. The lock's release is an
// inotify event because the shim holds it open for writing.
func awaitUnlock(ctx context.Context, dir string) error {
	w, err := execdir.NewWatch(execdir.WatchOn{Dir: dir, Mask: unix.IN_CLOSE_WRITE})
	if err != nil {
		return err
	}
	defer w.Close()
	for {
		err := execdir.ProbeLock(dir)
		if !errors.Is(err, execdir.ErrLocked) {
			return err
		}
		if err := w.Wait(ctx); err != nil {
			return err
		}
	}
}

// Cancel asks for the command's end: SIGTERM, the spec's grace, SIGKILL. It
// returns when the wish is durable and, if a shim listens, known to it; Wait
// tells when it is fulfilled. It may be repeated and comes too late without an
// error: an execution that has ended keeps its verdict.
func (h *Handle) Cancel(ctx context.Context, reason string) error {
	if _, done, err := ReadExit(h.dir); err != nil || done {
		return err
	}
	if _, err := h.wish(ctx, execdir.CancelFile, reason, wire.AskCancel); err != nil {
		return fmt.Errorf("cancel execution: %w", err)
	}
	return nil
}

// wish leaves a word in the directory, where the first one stands, and tells the
// shim to look. The answer is empty if none listens.
func (h *Handle) wish(ctx context.Context, file, reason, request string) (answer string, err error) {
	found, err := execdir.Exists(h.dir, file)
	if err == nil && !found {
		err = execdir.WriteFileDurably(h.dir, file, []byte(reason))
	}
	if err != nil {
		return "", err
	}
	b, err := h.ask(ctx, request)
	if err != nil && !shimAbsent(err) {
		return "", err
	}
	return string(b), nil
}

// Status asks the shim, or reads the verdict if there is one. An execution
// whose shim doesn't answer (it has not begun, or is ending) counts as running.
func (h *Handle) Status(ctx context.Context) (Status, error) {
	exit, done, err := ReadExit(h.dir)
	if err != nil {
		return Status{}, err
	}
	if done {
		return Status{State: stateOf(exit), Started: exit.Started, Log: exit.Log}, nil
	}
	if found, err := execdir.Exists(h.dir, execdir.VoidFile); err != nil || found {
		return Status{State: StateNeverStarted}, err
	}
	b, err := h.ask(ctx, wire.AskStatus)
	if shimAbsent(err) {
		return Status{State: StateRunning}, nil
	}
	var s Status
	if err == nil {
		err = json.Unmarshal(b, &s)
	}
	if err != nil {
		return s, fmt.Errorf("ask shim: %w", err)
	}
	return s, nil
}

func shimAbsent(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ECONNREFUSED) ||
		cutOff(err)
}

// cutOff says that a shim was there and closed the connection: it ended, or its
// patience with a client that a busy host holds up did.
func cutOff(err error) bool {
	return errors.Is(err, unix.ECONNRESET) || errors.Is(err, unix.EPIPE) || errors.Is(err, errNoAnswer)
}

var errNoAnswer = errors.New("the shim ended without an answer")

// dialShim returns a new connection to the shim.
func (h *Handle) dialShim() (int, error) {
	fd, err := h.dialSocket()
	if shimAbsent(err) && h.relays() {
		return h.end.relay()
	}
	return fd, err
}

// dialSocket connects to the shim's socket, which is reached through the
// directory's descriptor, since its path may be too long for an address.
func (h *Handle) dialSocket() (int, error) {
	d, err := os.Open(h.dir)
	if err != nil {
		return -1, err
	}
	defer d.Close()
	return wire.Dial(filepath.Join("/proc/self/fd", strconv.Itoa(int(d.Fd())), execdir.SockFile), unix.SOCK_SEQPACKET)
}

// ask sends one request, which may be repeated, and reads the answer.
func (h *Handle) ask(ctx context.Context, request string) ([]byte, error) {
	answer, _, err := h.askForFile(ctx, request)
	return answer, err
}

// tries limits the attempts at a request that the shim cuts off.
const tries = 4

// askForFile is ask that also returns the descriptor that came with the answer, or -1.
func (h *Handle) askForFile(ctx context.Context, request string) (answer []byte, file int, err error) {
	for range tries {
		if answer, file, err = h.askOnce(ctx, request); !cutOff(err) {
			break
		}
	}
	return answer, file, err
}

func (h *Handle) askOnce(ctx context.Context, request string) (answer []byte, file int, err error) {
	fd, err := h.dialShim()
	if err != nil {
		return nil, -1, err
	}
	conn := os.NewFile(uintptr(fd), "shim")
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { shutDown(conn) })
	defer stop()
	buf, n, file := make([]byte, 4096), 0, -1
	if err = wire.Send(fd, []byte(request)); err == nil {
		n, _, file, err = wire.Receive(fd, buf, 0)
	}
	switch {
	case ctx.Err() != nil:
		if file >= 0 {
			unix.Close(file)
		}
		return nil, -1, context.Cause(ctx)
	case err == nil && n == 0:
		err = errNoAnswer
	}
	return buf[:n], file, err
}

// shutDown ends the calls that block on a socket. It does nothing once conn is closed, when the
// descriptor's number may be another socket's.
func shutDown(conn *os.File) {
	if raw, err := conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _ = unix.Shutdown(int(fd), unix.SHUT_RDWR) })
	}
}

// complaint gives what the shim said, in parentheses.
func (h *Handle) complaint() string {
	if h.end == nil || len(h.end.complaints) == 0 {
		return ""
	}
	return fmt.Sprintf(" (%s)", bytes.TrimSpace(h.end.complaints))
}
