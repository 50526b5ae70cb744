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

	"skerry.internal/internal/linux/passwd"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// leaderPlan is everything that the forked child needs, laid out beforehand:
// between fork and exec it may neither allocate nor grow its stack.
type leaderPlan struct {
	control  uintptr // 0: there is no handshake
	failures uintptr // write end of the pipe that tells why exec failed
	reports  int     // its read end
	stdio    []int   // replace the standard streams
	user     *passwd.Account
	dir      *byte
	dirName  string
	mark     uint64
	alias    *os.File // the user namespace to enter, or nil
	aliasFD  uintptr
	// The interactive input: the descriptor, how many of the standard streams it
	// becomes, and whether it is a terminal.
	input    uintptr
	streams  uintptr
	terminal bool
	caps     capabilityDrop
	withheld withheld
	owner    *ownerPlan // set if alias is the sudo.Owner's
	idTag    uintptr    // see ownerTag
	limits   []rlimitArg
	paths    []*byte
	argv     **byte
	envv     **byte
	tasks    []int
	imageFD  uintptr
	image    *[wire.MaxImageBytes / wire.WordBytes]uintptr // if set, it replaces paths, argv and envv
	message  [1]byte
	answer   [16]byte
	cwd      [unix.PathMax]byte
	noMask   uint64
	report   [2]uint32 // stage and errno
	// Its place in the process tree; see planPlaced.
	nest      *nest
	newProc   *procPlan // set if it is process 1 of nest
	ownParent bool
	loan      *loan // nil: the child has a copy of init's memory
	gate      gate
	// reportsPlace makes init wait for the leader's own id, and for the mounts of newProc.
	reportsPlace bool
	ownPID       int // its id as it sees it, once it has started; in a nest only with reportsPlace
	signals      *mainSignals
	// startsPaused is set if init stops it as soon as it exists.
	startsPaused bool
	// noNewPrivileges sets that flag.
	noNewPrivileges bool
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
	stageUser
	stageFork
	stageProc
	// stagePlaced is no failure. It comes with the leader's own id.
	stagePlaced
)

// startLeader forks the leader into a session of its own and returns when it
// executes argv or failed to. A fork of our own, not os/exec, because resource
// limits and the handshake with the shim have to happen in the child alone:
// init itself must never run into the limits of the code that it watches.
func (m *meeting) startLeader(in leaderInput) (pid int, plan *leaderPlan, err error) {
	if m.command != nil {
		m.argv = m.command.Args
		plan, err = planPlaced(*m.command, m.config.Limits, newAliases(), m.nest)
	} else {
		plan, err = newLeaderPlan(wire.LookPath(m.argv[0], os.Getenv("PATH")), m.argv, os.Environ(), m.config.Limits)
	}
	if err == nil && m.config.Image > 0 {
		err = plan.expectImage(m.config.Image)
	}
	if err != nil {
		return 0, nil, err
	}
	plan.control, plan.tasks = uintptr(m.control), m.config.Tasks
	plan.setInput(in)
	pid, err = plan.start()
	closeAll(m.config.Tasks)
	if err != nil {
		return 0, nil, err
	}
	if m.config.Late > 0 {
		go receiveLateSecrets(m.config.Late)
	}
	if err = plan.awaitExec(m.argv[0]); err != nil {
		_, _ = syscall.Wait4(pid, nil, 0, nil)
	}
	return pid, plan, nameFromImage(err, m.config.Image)
}

// start forks the leader. Call awaitExec after it.
func (p *leaderPlan) start() (int, error) {
	var pipe [2]int
	if err := unix.Pipe2(pipe[:], unix.O_CLOEXEC); err != nil {
		return 0, &wire.StartFailure{Errno: errnoOf(err), What: "pipe"}
	}
	wire.ResizePipe(pipe[0], wire.SignalPipe)
	p.reports, p.failures = pipe[0], uintptr(pipe[1])
	pid, errno := p.forkInPlace()
	runtime.KeepAlive(p)
	unix.Close(pipe[1])
	err := p.forkFailure(errno)
	if err == nil {
		pid, err = p.awaitPlace(pid)
	}
	if err != nil {
		unix.Close(pipe[0])
	}
	return pid, err
}

func newLeaderPlan(paths, argv, environ []string, limits []wire.Rlimit) (*leaderPlan, error) {
	plan := &leaderPlan{message: [1]byte{wire.MsgReady}, caps: newCapabilityDrop(), signals: &mainSignals{}}
	for _, l := range limits {
		v := l.Value
		var now syscall.Rlimit
		if err := syscall.Getrlimit(l.Resource, &now); err == nil {
			v = min(v, now.Max) // no privilege to raise it, and no need
		}
		plan.limits = append(plan.limits, rlimitArg{uintptr(l.Resource), [2]uint64{v, v}})
	}
	for _, path := range paths {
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
	env, err := syscall.SlicePtrFromStrings(environ)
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

// executes waits for the child's exec and reports whether it worked. It leaves the report to awaitExec.
func (p *leaderPlan) executes() bool {
	fds := []unix.PollFd{{Fd: int32(p.reports), Events: unix.POLLIN}}
	for {
		if _, err := unix.Poll(fds, -1); err != unix.EINTR {
			return fds[0].Revents&unix.POLLIN == 0
		}
	}
}

// awaitExec reads the child's report; the end of the pipe without one means
// that exec succeeded and closed it.
func (p *leaderPlan) awaitExec(program string) error {
	defer unix.Close(p.reports)
	report, failed := p.readReport()
	if !failed {
		return nil
	}
	if err := p.explain(report[0], syscall.Errno(report[1])); err != nil {
		return err
	}
	what := fmt.Sprintf("set up the process (step %d)", report[0])
	switch report[0] {
	case stageExec:
		what = wire.FailedExec + program
	case stageChdir:
		what = wire.FailedChdir
	}
	return &wire.StartFailure{Errno: syscall.Errno(report[1]), What: what}
}

// readReport returns the child's next stage and its number, or false at the end of the pipe.
func (p *leaderPlan) readReport() (report [2]uint32, found bool) {
	var b [8]byte
	n, _ := read(p.reports, b[:])
	return [2]uint32{binary.NativeEndian.Uint32(b[:]), binary.NativeEndian.Uint32(b[4:])}, n == len(b)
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
