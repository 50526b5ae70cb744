// Package instancefiles accesses the files of instances. A call runs runnerd-shim files as a
// command of the instance. The daemon treats its output as hostile.
package instancefiles

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/internal/linux/instancefs"
	"skerry.internal/proto/problem"
	"skerry.internal/runnerd/internal/instance/instances"
	"skerry.internal/runnerd/internal/instance/instancestate"
	"skerry.internal/sandbox"
	"skerry.internal/sandbox/supervisor"
)

// Call is one operation on an instance's files. Its functions get pipes to a process that
// the instance's root can tamper with.
type Call struct {
	instancefs.Request
	// User is the instance's default if it is empty. With AsRoot, it only gives "~" and owners.
	User   string
	AsRoot bool
	// Send writes the operation's input, Receive reads its output, and Talk does both. One of them is set.
	Send    func(io.Writer) error
	Receive func(io.Reader) error
	Talk    func(io.ReadWriter) error
}

// abortGrace lets an interrupted write remove its temporary file.
const abortGrace = time.Second

// Run runs the call inside the instance, and returns its absolute path.
func (call Call) Run(ctx context.Context, x *instances.Instance) (path string, err error) {
	run, err := x.Running(ctx)
	if err != nil {
		return "", err
	}
	h, in := run.Handle(), x.Record().Launch.Instance
	call.Account = instancestate.RealUser(in, cmp.Or(call.User, in.User))
	ours, theirs, err1 := call.connect()
	failures, report, err2 := os.Pipe()
	defer closeFiles(ours, theirs, failures, report)
	if err := errors.Join(err1, err2); err != nil {
		return "", err
	}
	session, abort := context.WithCancel(context.WithoutCancel(ctx))
	defer abort()
	defer context.AfterFunc(ctx, func() { closeFiles(ours); time.AfterFunc(abortGrace, abort) })()
	ended := make(chan error, 1)
	go func() {
		status, err := h.Run(session, call.command(), int(theirs.Fd()), int(theirs.Fd()), int(report.Fd()))
		if exitcause.Of(err) == exitcause.InstanceStopped || status.Signaled() && isStopping(session, h) {
			err = supervisor.ErrNotRunning
		}
		closeFiles(theirs, report)
		_ = failures.SetReadDeadline(time.Now().Add(abortGrace)) // a pipe supports it
		var r instancefs.Report
		if json.NewDecoder(io.LimitReader(failures, 64<<10)).Decode(&r) != nil { // a killed one reports nothing
			r.Failure = instancefs.Failure{Message: "the process that accesses the file was killed in the instance, or could not get its threads",
				Remedy: "end some of the instance's processes, or raise its limit on processes or memory"}
		}
		path = r.Path
		ended <- cmp.Or(runProblem(x, err), fileProblem(status, r.Failure))
	}()
	switch {
	case call.Send != nil:
		err = call.Send(ours)
	case call.Talk != nil:
		err = call.Talk(ours)
	default:
		err = call.Receive(ours)
	}
	if closeFiles(ours); err != nil {
		defer time.AfterFunc(abortGrace, abort).Stop()
	}
	// The operation's own failure explains a broken pipe or a short response.
	if failed := <-ended; err == nil || failed != nil && !errors.As(err, new(*problem.Error)) {
		err = cmp.Or(ctx.Err(), failed)
	}
	return path, err
}

// connect returns the daemon's end of the operation's input or output, and the operation's.
func (call Call) connect() (ours, theirs *os.File, err error) {
	if call.Send != nil {
		theirs, ours, err = os.Pipe()
		return ours, theirs, err
	}
	if call.Talk == nil {
		return os.Pipe()
	}
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, err
	}
	err = syscall.SetNonblock(fds[0], true) // so that closing it ends a read
	return os.NewFile(uintptr(fds[0]), "ours"), os.NewFile(uintptr(fds[1]), "theirs"), err
}

// command does not depend on the working directory unless a path does.
func (call Call) command() supervisor.Command {
	c := supervisor.Command{Args: append([]string{sandbox.InitPath}, call.Args()...), User: call.Account, Cwd: "/", NoProfile: true}
	if call.AsRoot {
		c.User = "0"
	}
	for _, name := range []string{call.Path, call.Destination} {
		if name != "" && name[0] != '/' && !instancefs.InHome(name) {
			c.Cwd = ""
		}
	}
	return c
}

// isStopping asks the supervisor, which stops an instance by itself after its main process.
func isStopping(ctx context.Context, h supervisor.Instance) bool {
	status, err := h.Status(ctx)
	return err == nil && (status.Stopping != "" || status.State != supervisor.StateRunning)
}

func runProblem(x *instances.Instance, err error) error {
	if !errors.Is(err, supervisor.ErrNeverStarted) {
		return x.Explain(err)
	}
	text, remedy, _ := strings.Cut(strings.TrimPrefix(err.Error(), supervisor.ErrNeverStarted.Error()+": "), "; ")
	field := "path"
	if exitcause.Of(err) == exitcause.BadUser {
		field = "user"
	}
	return problem.Invalid(field, cmp.Or(remedy, "use an absolute path"), "%s", text)
}

func fileProblem(status syscall.WaitStatus, f instancefs.Failure) error {
	if status == 0 {
		return nil
	}
	code, reason, remedy := connect.CodeInvalidArgument, problem.InvalidArgument, "check the path and the data"
	switch f.Errno { //nolint:exhaustive // the others are invalid arguments
	case syscall.ENOENT:
		code, reason, remedy = connect.CodeNotFound, problem.NotFound, "check the path"
	case syscall.EEXIST, syscall.ENOTEMPTY:
		code, reason, remedy = connect.CodeAlreadyExists, problem.AlreadyExists, "choose another name, or remove that first"
	case syscall.EISDIR, syscall.ENOTDIR:
		code, reason, remedy = connect.CodeFailedPrecondition, problem.NotAFile, "name a file, or copy a directory as an archive"
	case syscall.EACCES, syscall.EPERM:
		code, reason, remedy = connect.CodeFailedPrecondition, problem.PermissionDenied, "name another user, or change the file's mode"
	case syscall.EROFS:
		code, reason, remedy = connect.CodeFailedPrecondition, problem.PermissionDenied, "write elsewhere; without an image, only HOME and /tmp are writable"
	case syscall.ENOSPC, syscall.EDQUOT, syscall.EFBIG:
		code, reason, remedy = connect.CodeResourceExhausted, problem.LimitExceeded, "delete files in the instance, or write less"
	}
	e := problem.New(code, reason, fmt.Sprintf("%.200s", cmp.Or(f.Remedy, remedy)), "%.1000s", f.Message)
	if e.Field = "path"; slices.Contains([]string{"user", "attributes", "watchId"}, f.Field) {
		e.Field = f.Field
	}
	return e
}

func closeFiles(files ...*os.File) {
	for _, f := range files {
		_ = f.Close() // pipes, and nil after an error
	}
}
