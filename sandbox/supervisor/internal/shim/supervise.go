package shim

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/execdir"
	"skerry.internal/sandbox/supervisor/internal/execlog"
	"skerry.internal/sandbox/supervisor/internal/proc"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// ErrRefused says that the execution already ran, or was declared void.
var ErrRefused = errors.New("execution refused")

// Supervise is the shim: it runs the execution in dir to its end. It must be
// called on the process's main goroutine. A second shim for the same directory
// returns at once, without an error, so that starting twice is harmless. For dir
// "-" the shim is a warm one, see Launcher.
func Supervise(dir string) error {
	runtime.LockOSThread() // bwrap's life hangs on this thread's
	if dir == wire.WarmDir {
		var err error
		if dir, err = awaitDir(); dir == "" || err != nil {
			return err
		}
	}
	dir, err := filepath.Abs(dir)
	if err == nil {
		err = os.Chdir(dir) // names stay short: a socket's may have 108 bytes
	}
	if err != nil {
		return fmt.Errorf("supervise: %w", err)
	}
	lock, err := execdir.LockForShim(".")
	if errors.Is(err, execdir.ErrLocked) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("supervise %s: %w", dir, err)
	}
	defer lock.Close()
	if err := refuseIfDone("."); err != nil {
		return fmt.Errorf("supervise %s: %w", dir, err)
	}
	r := newRun(".")
	defer r.tearDown()
	if err := r.supervise(dir); err != nil {
		return fmt.Errorf("supervise %s: %w", dir, err)
	}
	lock.Close()
	// The end of standard error tells the daemon that there is a verdict, a
	// little earlier than the end of the process does.
	unix.Close(unix.Stderr)
	return nil
}

// refuseIfDone keeps an execution from being run twice (I3).
func refuseIfDone(dir string) error {
	for _, name := range []string{execdir.VoidFile, execdir.ExitFile, execdir.ShimFile} {
		found, err := execdir.Exists(dir, name)
		if err != nil {
			return err
		}
		if found {
			return fmt.Errorf("%w: %s exists", ErrRefused, name)
		}
	}
	return nil
}

// run is one execution as its shim sees it. All fields belong to one goroutine.
type run struct {
	dir     string
	spec    wire.Spec
	cgroups proc.Cgroups
	log     *execlog.Writer
	pump    *pump
	server  *server
	quota   *quotaWatch // nil: none
	child   launched
	door    *door   // of a sandbox that connects, else nil
	visitor proc.ID // the init that connected
	reaper  *reaper
	input   *input   // nil unless it is interactive
	standby *standby // nil unless a Pool started it
	// instance is set if the sandbox is one, and guest if the execution is a command in one.
	instance *instance
	guest    *guest

	connects connects

	out      outcome
	identity execdir.Identity
	shimFile *execdir.PendingFile
	exitFile *execdir.PendingFile
	initFD   int // pidfd, -1 while unknown
	leader   int // host pid of the command, 0 before it is ready
	started  time.Time
	ended    time.Time
	deadline time.Time // of the command, or of the set-up before it
	killAt   time.Time // set once SIGTERM was sent
	killed   bool
	notes    []string // for the verdict's detail
	gentle   bool     // init was asked to kill all, see kill
	hungUp   bool     // the terminal was, before the command ran
	// graceEvent becomes readable when the instance stops, or for the instance when it may; or it is 0.
	graceEvent int
}

// exitReserve is more than a verdict needs, details included.
const exitReserve = 8 << 10

func newRun(dir string) *run { return &run{dir: dir, initFD: -1} }

func (r *run) path(name string) string { return filepath.Join(r.dir, name) }

func (r *run) supervise(dir string) error {
	r.started = time.Now()
	r.deadline = r.started.Add(wire.SetupLimit)
	spec, err := execdir.ReadSpec(".")
	if err != nil {
		return r.finish(err.Error())
	}
	r.spec, r.cgroups = spec, spec.Cgroups
	if spec.Prepared {
		if r.standby, err = newStandby(dir); err != nil {
			return err
		}
	}
	r.input = newInput(spec.Input, r.hangUp)
	if r.reaper, err = newReaper(); err != nil {
		return r.finish(err.Error())
	}
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return r.finish("become subreaper: " + err.Error())
	}
	if r.spec.Launch == wire.LaunchConnect {
		return r.superviseGuest()
	}
	r.holdInstance()
	if r.child, err = launch(dir, &r.spec); err != nil {
		return r.finish(err.Error())
	}
	if spec.Root != nil {
		r.identity.Host, _, _ = proc.Identify(r.child.pid) // it is not reaped yet
	}
	if spec.Serve {
		r.instance = &instance{}
	}
	r.reaper.start(r.child.pid)
	go r.toEnter().Warm(r.child.pid)
	// bwrap takes milliseconds to build the sandbox, in which no command runs
	// before this process says so: time for all the rest.
	if err := r.prepare(); err != nil {
		r.breakOff(err.Error())
	}
	if r.loop(); r.instance != nil {
		r.server.close()
		r.instance.commands.Wait()
	}
	return r.finish("")
}

// prepare gets ready what the command's start needs.
func (r *run) prepare() (err error) {
	if err := os.Mkdir(r.path(execdir.LogDir), 0o700); err != nil && !os.IsExist(err) {
		return fmt.Errorf("make log directory: %w", err)
	}
	r.log = execlog.NewWriter(r.path(execdir.LogDir), r.spec.Log)
	if r.shimFile, err = execdir.NewPendingFile(r.dir, execdir.ShimFile); err != nil {
		return err
	}
	if r.exitFile, err = execdir.NewPendingFile(r.dir, execdir.ExitFile); err != nil {
		return err
	}
	// A command that fills the disk must not lose its own verdict thereby (I2).
	if err := r.exitFile.Reserve(exitReserve); err != nil {
		return err
	}
	if r.guest != nil {
		r.server, err = listen(r.path(execdir.SockFile))
		return err
	}
	if r.identity.BootID, err = proc.BootID(); err != nil {
		return err
	}
	if r.identity.Shim, _, err = proc.Identify(os.Getpid()); err != nil {
		return err
	}
	if err := r.toEnter().Create(); err != nil {
		return err
	}
	if r.quota, err = openQuota(r.spec.Quota); err != nil {
		return err
	}
	if r.server, err = listen(r.path(execdir.SockFile)); err != nil {
		return err
	}
	// Whoever cancelled before the socket was there has left a file.
	r.checkCancel()
	r.checkAbort()
	return nil
}

// What the loop waits for, by the place in its list.
const (
	pollEnd     = iota // of the sandbox
	pollControl        // init's messages
	pollServer         // the daemon's requests
	pollDoor           // an init that connects
	pollQuota          // an end of a walk
	pollInput          // room for input
	pollGrace          // see graceEvent
	pollCount
)

// loop serves everything that happens until no process of the command is left.
func (r *run) loop() {
	fds := r.pollList()
	for !r.deserted() && !r.endsEarly() {
		fds[pollInput] = r.input.pollFd()
		fds[pollGrace].Fd = int32(cmp.Or(r.graceEvent, -1))
		if r.quota != nil { // a prepared sandbox gets it with its command
			fds[pollQuota].Fd = int32(r.quota.event)
		}
		_, err := unix.Ppoll(fds, r.untilNextDeadline(), nil)
		if err != nil && err != unix.EINTR {
			r.breakOff("poll: " + err.Error())
		}
		// The leader's report first: an end of its own outranks a time-out.
		if fds[pollControl].Revents != 0 && !r.readControl() {
			if fds[pollControl].Fd = -1; r.guest != nil {
				return // init has closed the session
			}
		}
		if fds[pollServer].Revents != 0 {
			r.server.serve(r)
		}
		r.input.polled(fds[pollInput].Revents)
		if fds[pollGrace].Revents != 0 {
			r.onGraceEvent()
		}
		if fds[pollDoor].Revents != 0 && r.door.open() {
			if r.admit(); !r.door.open() {
				fds[pollEnd].Fd, fds[pollControl].Fd, fds[pollDoor].Fd = int32(r.initFD), int32(r.child.control), -1
			}
			continue
		}
		if fds[pollEnd].Revents != 0 {
			r.readControl()
			return
		}
		now := time.Now()
		r.checkQuota(now, fds[pollQuota].Revents != 0)
		r.checkDeadlines(now)
	}
}

func (r *run) pollList() []unix.PollFd {
	fds := make([]unix.PollFd, pollCount)
	for i := range fds {
		fds[i] = unix.PollFd{Fd: -1, Events: unix.POLLIN}
	}
	if fds[pollControl].Fd = int32(r.child.control); r.reaper != nil {
		fds[pollEnd].Fd = int32(r.reaper.event)
	}
	if r.server != nil {
		fds[pollServer].Fd = int32(r.server.fd)
	}
	if r.door.open() {
		fds[pollDoor].Fd = int32(r.door.fd)
	}
	return fds
}

func (r *run) untilNextDeadline() *unix.Timespec {
	next := r.deadline
	if !r.killAt.IsZero() {
		next = r.killAt
	}
	if r.killed {
		next = time.Time{}
	} else {
		next = earliest(next, r.quotaAt())
	}
	next = earliest(earliest(next, r.input.wakeAt()), r.connects.wakeAt())
	if next.IsZero() {
		return nil
	}
	ts := unix.NsecToTimespec(max(time.Until(next), 0).Nanoseconds())
	return &ts
}

func (r *run) checkDeadlines(now time.Time) {
	r.input.expire(now)
	r.connects.expire(now)
	switch {
	case r.killed:
	case !r.killAt.IsZero():
		if !now.Before(r.killAt) {
			r.kill()
		}
	case r.deadline.IsZero() || now.Before(r.deadline):
	case r.leader == 0:
		r.breakOff(fmt.Sprintf("the sandbox could not be set up within %s", wire.SetupLimit))
	default:
		r.stop(wire.KindTimedOut, fmt.Sprintf("the time limit of %s passed", r.spec.Timeout))
	}
}

// breakOff gives up on a sandbox that can't be set up.
func (r *run) breakOff(why string) {
	r.out.broken = cmp.Or(r.out.broken, why)
	r.kill()
}

// stop asks the command to end and sets the time of its kill. Only the first
// cause counts, and none after the leader's own end.
func (r *run) stop(cause wire.Kind, reason string) {
	if r.out.cause != "" || r.out.end != nil {
		return
	}
	r.out.cause, r.out.reason = cause, reason
	if r.instance != nil {
		r.stopInstance(reason)
		return
	}
	r.terminate()
}

// hangUp ends a terminal's session, which has to begin before: until the leader
// runs, it would take the message to init for its own.
func (r *run) hangUp() {
	if r.leader == 0 {
		r.hungUp = true
		return
	}
	_ = wire.Send(r.child.control, []byte{wire.MsgHangUp})
}

// kill ends the whole namespace: by init, which first counts what its processes
// used, and, should that fail, at once.
func (r *run) kill() {
	if r.leader != 0 && !r.gentle && wire.Send(r.child.control, []byte{wire.MsgKill}) == nil {
		r.gentle = true
		r.killAt = time.Now().Add(wire.KillPatience)
		return
	}
	r.killed = true
	if r.door.close(); r.guest == nil {
		r.reaper.kill()
	}
}

// checkCancel obeys the cancel file, if there is one.
func (r *run) checkCancel() {
	b, err := os.ReadFile(r.path(execdir.CancelFile))
	if err != nil {
		return
	}
	r.stop(wire.KindCancelled, cmp.Or(strings.TrimSpace(string(b)), "cancelled"))
}

// checkAbort obeys the abort file, if there is one and it is not too late.
func (r *run) checkAbort() {
	if r.spec.Launch != wire.LaunchConnect || r.initFD >= 0 {
		return
	}
	if b, err := os.ReadFile(execdir.AbortFile); err == nil {
		r.breakOff(strings.TrimSpace(string(b)))
	}
}
