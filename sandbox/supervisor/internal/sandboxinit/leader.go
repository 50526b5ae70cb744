package sandboxinit

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"runtime"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

// leaderPlan is everything that the forked child needs, laid out beforehand:
// between fork and exec it may neither allocate nor grow its stack.
type leaderPlan struct {
	control  uintptr
	failures uintptr // write end of the pipe that tells why exec failed
	// The interactive input: the descriptor, how many of the standard streams it
	// becomes, and whether it is a terminal.
	input    uintptr
	streams  uintptr
	terminal bool
	caps     capabilityDrop
	limits   []rlimitArg
	paths    []*byte
	argv     **byte
	envv     **byte
	tasks    []int
	imageFD  uintptr
	image    *[wire.MaxImageBytes / wire.WordBytes]uintptr // if set, it replaces paths, argv and envv
	message  [1]byte
	answer   [16]byte
	action   [64]byte // an all-zero struct sigaction: SIG_DFL
	cwd      [unix.PathMax]byte
	noMask   uint64
	report   [2]uint32 // stage and errno
}

type rlimitArg struct {
	resource uintptr
	value    [2]uint64
}

// Stages at which the child may fail.
const (
	stageSetup = 1 + iota
	stageLimits
	stageHandshake
	stageExec
	stageInput
	stageCapabilities
	stageChdir
)

// startLeader forks the leader into a session of its own and returns when it
// executes argv or failed to. A fork of our own, not os/exec, because resource
// limits and the handshake with the shim have to happen in the child alone:
// init itself must never run into the limits of the code that it watches.
func startLeader(control int, argv []string, config wire.InitConfig, in leaderInput) (int, error) {
	plan, err := newLeaderPlan(control, argv, config.Limits)
	if err == nil && config.Image > 0 {
		err = plan.expectImage(config.Image)
	}
	if err != nil {
		return 0, err
	}
	plan.tasks = config.Tasks
	plan.setInput(in)
	var pipe [2]int
	if err := unix.Pipe2(pipe[:], unix.O_CLOEXEC); err != nil {
		return 0, &wire.StartFailure{Errno: errnoOf(err), What: "pipe"}
	}
	defer unix.Close(pipe[0])
	plan.failures = uintptr(pipe[1])
	pid, errno := fork(plan)
	runtime.KeepAlive(plan)
	unix.Close(pipe[1])
	for _, fd := range config.Tasks {
		unix.Close(fd)
	}
	if errno != 0 {
		return 0, &wire.StartFailure{Errno: errno, What: "fork"}
	}
	return pid, nameFromImage(awaitExec(pipe[0], pid, argv[0]), config.Image)
}

func newLeaderPlan(control int, argv []string, limits []wire.Rlimit) (*leaderPlan, error) {
	plan := &leaderPlan{control: uintptr(control), message: [1]byte{wire.MsgReady}, caps: newCapabilityDrop()}
	for _, l := range limits {
		v := l.Value
		var now syscall.Rlimit
		if err := syscall.Getrlimit(l.Resource, &now); err == nil {
			v = min(v, now.Max) // no privilege to raise it, and no need
		}
		plan.limits = append(plan.limits, rlimitArg{uintptr(l.Resource), [2]uint64{v, v}})
	}
	for _, path := range wire.LookPath(argv[0], os.Getenv("PATH")) {
		p, err := unix.BytePtrFromString(path)
		if err != nil {
			return nil, &wire.StartFailure{Errno: syscall.EINVAL, What: "program name"}
		}
		plan.paths = append(plan.paths, p)
	}
	args, err := syscall.SlicePtrFromStrings(argv)
	if err != nil {
		return nil, &wire.StartFailure{Errno: syscall.EINVAL, What: "arguments"}
	}
	env, err := syscall.SlicePtrFromStrings(os.Environ())
	if err != nil {
		return nil, &wire.StartFailure{Errno: syscall.EINVAL, What: "environment"}
	}
	plan.argv, plan.envv = &args[0], &env[0]
	return plan, nil
}

func (p *leaderPlan) setInput(in leaderInput) {
	switch {
	case in.fd < 0:
	case in.terminal:
		p.input, p.streams, p.terminal = uintptr(in.fd), 3, true
	default:
		p.input, p.streams = uintptr(in.fd), 1
	}
}

// awaitExec reads the child's report; the end of the pipe without one means
// that exec succeeded and closed it.
func awaitExec(pipe, pid int, program string) error {
	var b [8]byte
	if n, _ := read(pipe, b[:]); n != len(b) {
		return nil
	}
	_, _ = syscall.Wait4(pid, nil, 0, nil)
	report := (*[2]uint32)(unsafe.Pointer(&b[0]))
	what := fmt.Sprintf("set up the process (step %d)", report[0])
	switch report[0] {
	case stageExec:
		what = wire.FailedExec + program
	case stageChdir:
		what = wire.FailedChdir
	}
	return &wire.StartFailure{Errno: syscall.Errno(report[1]), What: what}
}

// expectImage makes the leader read its command from fd once it may start.
func (p *leaderPlan) expectImage(fd int) error {
	b, err := unix.Mmap(-1, 0, wire.MaxImageBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return err
	}
	p.imageFD, p.image = uintptr(fd), (*[wire.MaxImageBytes / wire.WordBytes]uintptr)(unsafe.Pointer(&b[0]))
	return nil
}

// nameFromImage adds the program or directory to the error of a prepared leader.
func nameFromImage(err error, fd int) error {
	e, ok := errors.AsType[*wire.StartFailure](err)
	if !ok || fd <= 0 {
		return err
	}
	image := make([]byte, wire.MaxImageBytes)
	_, _ = unix.Pread(fd, image, 0) // without it, the names are empty
	word := func(offset uint64) uint64 { return binary.NativeEndian.Uint64(image[offset:]) }
	switch e.What {
	case wire.FailedExec:
		e.What += unix.ByteSliceToString(image[word(word(wire.ImageArgs*wire.WordBytes)):])
	case wire.FailedChdir:
		return fmt.Errorf("%s: %w", unix.ByteSliceToString(image[word(wire.ImageCwd*wire.WordBytes):]), err)
	}
	return err
}
