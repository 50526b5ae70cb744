package supervisor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/execdir"
	"skerry.internal/sandbox/supervisor/internal/proc"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// Instance is the handle of an execution whose spec has Serve set.
type Instance struct{ *Handle }

// OpenInstance returns a handle without looking at dir.
func OpenInstance(dir string) Instance { return Instance{&Handle{dir: dir}} }

// AttachInstance is like Attach. Its Wait costs nothing while the instance runs.
func AttachInstance(ctx context.Context, dir string) (Instance, State, error) {
	h, state, err := Attach(ctx, dir)
	if state == StateRunning {
		h.end, _ = Instance{h}.hold(wire.AskWait) // without it, Wait watches the lock
	}
	return Instance{h}, state, err
}

// hold sends a request whose connection ends when the work is done.
func (in Instance) hold(request string, files ...int) (*shimEnd, error) {
	fd, err := in.dialShim()
	if err != nil {
		return nil, notRunning(err)
	}
	if err := errors.Join(wire.Send(fd, []byte(request), files...), unix.SetNonblock(fd, true)); err != nil {
		unix.Close(fd)
		return nil, notRunning(err)
	}
	conn := os.NewFile(uintptr(fd), "shim")
	end := &shimEnd{gone: make(chan struct{}), conn: conn}
	end.exit = sync.OnceValues(func() (Exit, bool) { return execdir.ParseExit(end.result.Exit) })
	go func() {
		defer close(end.gone)
		defer conn.Close()
		buf := make([]byte, wire.MaxResult)
		n, _ := conn.Read(buf)
		if result, ok := wire.ParseResult(buf[:n]); ok {
			end.result = result
		} else {
			end.complaints = buf[:n]
		}
	}()
	return end, nil
}

func notRunning(err error) error {
	if shimAbsent(err) {
		return ErrNotRunning
	}
	return err
}

// AwaitStart returns when the instance accepts commands, or ErrNotRunning if it has ended.
func (in Instance) AwaitStart(ctx context.Context) error {
	w, err := execdir.NewWatch(execdir.WatchOn{Dir: in.dir, Mask: unix.IN_CLOSE_WRITE | unix.IN_MOVED_TO})
	if errors.Is(err, os.ErrNotExist) {
		return ErrNotRunning
	}
	if err != nil {
		return fmt.Errorf("wait for supervisor: %w", err)
	}
	defer w.Close()
	for !in.over() {
		if err := w.Wait(ctx); err != nil {
			return err
		}
	}
	if _, ended, _ := ReadExit(in.dir); ended || !in.Begun() {
		return ErrNotRunning
	}
	return nil
}

// Start is like the function Start for spec.Command. The instance's shim supervises it.
func (in Instance) Start(ctx context.Context, dir string, spec Spec) (*Handle, error) {
	spec.Launch = wire.LaunchInstance
	spec.Relayed = spec.Input == nil && spec.Main == nil
	if err := prepareDir(ctx, dir, spec); err != nil {
		return nil, err
	}
	fd, err := unix.Open(dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)
	end, err := in.hold(wire.AskRun, fd)
	if err != nil {
		return nil, err
	}
	h := &Handle{dir: dir, end: end}
	if spec.Relayed {
		h.instanceDir = in.dir
	}
	return h, nil
}

// Renew moves the instance's deadline to d from now.
func (in Instance) Renew(ctx context.Context, d time.Duration) error {
	b, err := in.ask(ctx, wire.AskRenew+strconv.FormatInt(int64(d), 10))
	var a wire.ConnectReply
	if err == nil {
		err = json.Unmarshal(b, &a)
	}
	return errors.Join(notRunning(err), refusal(a.Refusal))
}

// Kill is Cancel without a grace time.
func (in Instance) Kill(ctx context.Context, reason string) error {
	if _, err := in.ask(ctx, wire.AskKill+reason); err == nil {
		return nil
	}
	return in.Cancel(ctx, reason) // the shim does not listen yet
}

// Pause suspends all processes of the instance: with the cgroup freezer, or else with signals.
func (in Instance) Pause(ctx context.Context) error {
	cgroups := in.cgroups()
	if id, found, _ := execdir.ReadIdentity(in.dir); found && cgroups.CanFreeze() {
		if err := in.act(ctx, wire.ActionHold); err != nil {
			return err
		}
		if cgroups.Freeze(id.Init.PID) == nil {
			return nil
		}
	}
	return in.act(ctx, wire.ActionPause)
}

// Resume continues what Pause has stopped.
func (in Instance) Resume(ctx context.Context) error {
	thawErr := in.cgroups().Thaw()
	if err := in.act(ctx, wire.ActionResume); err != nil {
		return err
	}
	return thawErr
}

func (in Instance) cgroups() proc.Cgroups {
	spec, _ := execdir.ReadSpec(in.dir) // an instance that has ended has none
	return spec.Cgroups
}

func (in Instance) act(ctx context.Context, action string) error {
	_, err := in.Run(ctx, Command{Action: action}, unix.Stdin, unix.Stdin, unix.Stdin)
	return err
}

// Run runs a command that has no record, with the given descriptors as its standard streams.
// It kills the command if ctx ends first.
func (in Instance) Run(ctx context.Context, c Command, stdin, stdout, stderr int) (syscall.WaitStatus, error) {
	answer, fd, err := in.askForFile(ctx, wire.AskSession)
	if err != nil {
		return 0, notRunning(err)
	}
	_ = unix.SetNonblock(fd, true) // takeConnection reports a missing descriptor
	session, err := takeConnection(answer, fd)
	if err != nil {
		return 0, err
	}
	defer session.Close()
	if err := wire.StartSession(fd, &c, nil, stdin, stdout, stderr); err != nil {
		return 0, notRunning(err)
	}
	defer context.AfterFunc(ctx, func() { _ = session.SetReadDeadline(time.Now()) })()
	msg := make([]byte, wire.MaxControlMsg)
	n, err := session.Read(msg)
	switch {
	case ctx.Err() != nil:
		return 0, context.Cause(ctx)
	case errors.Is(err, io.EOF):
		return 0, ErrNotRunning
	case err != nil:
		return 0, notRunning(err)
	}
	if f, ok := wire.ParseStartFailure(msg[:n]); ok && msg[0] == wire.MsgFail {
		return 0, fmt.Errorf("%w: %w", ErrNeverStarted, f)
	}
	if msg[0] == wire.MsgTooMany {
		return syscall.WaitStatus(syscall.SIGKILL), nil
	}
	end, _ := wire.ParseLeaderEnd(msg[:n])
	return end.Status, nil
}
