package layer

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"
)

// The helper's operations.
const (
	opUnpack  = "unpack"
	opCopy    = "copy"
	opFlatten = "flatten"
	opMerge   = "merge"
	opClone   = "clone"
	opInherit = "inherit"
	opDiff    = "diff"
	opChanges = "changes"
	opUsage   = "usage"
	opEmpty   = "empty"
	opProbe   = "probe"
	opTouch   = "touch"
	opAccess  = "access"
)

const bufferSize = 256 << 10

// job is one run of the helper. A root daemon's helper stays in the host's user namespace,
// because only there can it handle trusted attributes, and whiteouts before Linux 5.8.
// Any other is root of a user namespace. Both chroot before they read an untrusted name.
type job struct {
	Op          string
	Root        Root
	Owners      owners
	Pool        Pool
	Limit       Size
	Squash      int
	Dirs, Files []string
}

// result is what the helper writes to its standard error.
type result struct {
	Size  Size
	Error *Error
}

// Error is a failure of the helper. The paths in it are relative to the layer.
type Error struct {
	Text string
	// Errno is 0 if no system call failed.
	Errno syscall.Errno
}

func (e *Error) Error() string { return e.Text }

// Is matches what Errno matches.
func (e *Error) Is(target error) bool { return errors.Is(e.Errno, target) }

func (j job) run(ctx context.Context, stdin io.Reader, stdout io.Writer) (Size, error) {
	ids, privileged := j.Root.IDs, os.Geteuid() == 0
	j.Owners = owners(j.Root.Owners())
	request, err := json.Marshal(j)
	if err != nil {
		return Size{}, err
	}
	var stderr bytes.Buffer
	out := &recordingWriter{w: stdout}
	cmd := exec.CommandContext(ctx, j.Root.Shim, "layer", string(request))
	cmd.Env, cmd.Stdin, cmd.Stderr, cmd.SysProcAttr = []string{}, stdin, &stderr, &syscall.SysProcAttr{}
	if stdout != nil {
		cmd.Stdout = out
	}
	if j.Op == opProbe || j.Op == opDiff && j.Root.OnDemand != nil {
		cmd.SysProcAttr.Cloneflags = syscall.CLONE_NEWNS
	}
	if privileged {
		err = cmd.Start()
	} else {
		err = ids.Start(ctx, cmd)
	}
	if err != nil {
		return Size{}, fmt.Errorf("start the layer helper: %w", err)
	}
	err = cmd.Wait()
	if cause := errors.Join(ctx.Err(), out.err); cause != nil {
		return Size{}, cause
	}
	return outcome(stderr.Bytes(), err)
}

// outcome prefers a failure to read the helper's input to the failure that it caused.
func outcome(stderr []byte, waitErr error) (Size, error) {
	var res result
	switch {
	case json.Unmarshal(stderr, &res) != nil:
		return Size{}, fmt.Errorf("the layer helper failed: %w: %.200s", waitErr, stderr)
	case waitErr != nil:
		return Size{}, waitErr
	case res.Error != nil:
		return Size{}, res.Error
	}
	return res.Size, nil
}

// recordingWriter keeps a write error, which exec hides behind the helper's SIGPIPE.
type recordingWriter struct {
	w   io.Writer
	err error
}

func (r *recordingWriter) Write(p []byte) (n int, _ error) {
	n, r.err = r.w.Write(p)
	return n, r.err
}

// Main is the helper, "runnerd-shim layer". args are the arguments after "layer".
func Main(args []string) error {
	var j job
	if len(args) != 1 || json.Unmarshal([]byte(args[0]), &j) != nil {
		return errors.New("the layer helper is started by runnerd, not by hand")
	}
	unix.Umask(0)
	size, err := j.do()
	res := result{Size: size}
	if err != nil {
		res.Error = &Error{Text: err.Error()}
		errors.As(err, &res.Error.Errno)
	}
	return json.NewEncoder(os.Stderr).Encode(res)
}

func (j job) do() (Size, error) {
	switch j.Op {
	case opUnpack:
		return j.unpack()
	case opCopy:
		return j.copy()
	case opFlatten:
		return Size{}, j.flatten()
	case opMerge, opClone:
		return j.merge()
	case opInherit:
		return j.inherit()
	case opDiff:
		return Size{}, j.diff()
	case opChanges:
		return Size{}, j.changes()
	case opUsage:
		return j.usage()
	case opEmpty:
		return Size{}, j.empty()
	case opTouch, opAccess:
		return Size{}, j.renew()
	case opProbe:
		return Size{}, j.probe()
	case string(ListCopy), string(FetchCopy), string(ApplyCopy):
		return Size{}, j.accessCopy()
	}
	return Size{}, fmt.Errorf("unknown operation %q", j.Op)
}

// confine makes dir the helper's whole file system.
func confine(dir string) error {
	if err := unix.Chroot(dir); err != nil {
		return fmt.Errorf("enter the layer: %w", err)
	}
	return unix.Chdir("/")
}

// at adds the path in the layer to an error.
func at(name string, err error) error {
	if err == nil {
		return nil
	}
	if inner := (*os.PathError)(nil); errors.As(err, &inner) {
		err = inner.Err
	}
	return fmt.Errorf("%.200q: %w", name, err)
}
