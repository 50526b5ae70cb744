package supervisor

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/execdir"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// ErrNotAwaited says that no supervisor waits for the sandbox: it ended, was
// told to, or has its sandbox already.
var ErrNotAwaited = errors.New("no supervisor waits for the sandbox")

// AwaitDoor returns when the shim waits for its sandbox to connect, so that its
// init may be started now.
func (h *Handle) AwaitDoor(ctx context.Context) error {
	w, err := execdir.NewWatch(execdir.WatchOn{Dir: filepath.Join(h.dir, ControlDir), Mask: unix.IN_MOVED_TO}, execdir.WatchOn{Dir: h.dir, Mask: unix.IN_CLOSE_WRITE | unix.IN_MOVED_TO})
	if err != nil {
		return fmt.Errorf("wait for supervisor: %w", err)
	}
	defer w.Close()
	for {
		open, err := execdir.Exists(filepath.Join(h.dir, ControlDir), ControlSocket)
		if open || err != nil {
			return err
		}
		if h.over() {
			return ErrNotAwaited
		}
		if err := w.Wait(ctx); err != nil {
			return fmt.Errorf("wait for supervisor: %w", err)
		}
	}
}

// over: the shim has done its work, or knows who its init is.
func (h *Handle) over() bool {
	for _, name := range []string{execdir.ExitFile, execdir.ShimFile, execdir.VoidFile} {
		if found, err := execdir.Exists(h.dir, name); found || err != nil {
			return true
		}
	}
	return h.end.done()
}

// Abort tells a shim whose sandbox has not connected yet that none will come:
// the execution ends as start_failed with the reason. It does nothing for an
// execution whose sandbox came in, and says so.
func (h *Handle) Abort(ctx context.Context, reason string) (begun bool, err error) {
	if _, done, err := ReadExit(h.dir); err != nil || done {
		return h.Begun(), err
	}
	answer, err := h.wish(ctx, execdir.AbortFile, reason, wire.AskAbort)
	if err != nil {
		return false, fmt.Errorf("abort execution: %w", err)
	}
	return answer == wire.SaidBegun || h.Begun(), nil
}

// Begun tells whether the supervisor knows its sandbox's init: the command
// runs, is about to, or has ended.
func (h *Handle) Begun() bool {
	found, _ := execdir.Exists(h.dir, execdir.ShimFile)
	return found
}

// Connects tells whether the execution's sandbox is made by another than its
// supervisor.
func (h *Handle) Connects() bool {
	found, _ := execdir.Exists(h.dir, ControlDir)
	return found
}

// AwaitSandbox waits until the execution in dir, whose shim has been started, can
// be joined.
func AwaitSandbox(ctx context.Context, dir string) error {
	ctx, cancel := context.WithTimeoutCause(ctx, wire.SetupLimit, ErrJoinEnded)
	defer cancel()
	for {
		if _, ended, _ := ReadExit(dir); ended {
			return ErrJoinEnded
		}
		if _, found, err := execdir.ReadIdentity(dir); found || err != nil {
			return err
		}
		if err := execdir.Pause(ctx, 10*time.Millisecond); err != nil {
			return err
		}
	}
}

// NetworkPath returns the path of the network namespace of the execution in dir.
// It contains a PID, so the shim checks which namespace the sandbox really got.
func NetworkPath(dir string) (string, error) {
	ns, err := execdir.OpenNamespace(dir, "net")
	if err != nil {
		return "", err
	}
	return ns.Name(), ns.Close()
}

// CPUSet gives the processors of the execution in dir, from its spec; nil when
// it has no spec any more, or none.
func CPUSet(dir string) []int {
	spec, err := execdir.ReadSpec(dir)
	if err != nil {
		return nil
	}
	return spec.CPUs
}
