package sandboxinit

import (
	"fmt"
	"runtime"
	"strconv"
	"sync/atomic"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/proc"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// nest is the PID namespace below init's, in which the main process is process 1. The commands
// that start after it are in there too, so their parent has the id 0. A nil nest has no processes.
type nest struct {
	permit nestPermit
	// calls run on the one thread whose children are in the namespace. That thread also has a copy
	// of the mount namespace, with their /proc. Init's other threads keep their own.
	calls chan func()
	// first is init's id of process 1, or 0 before that starts.
	first atomic.Int64
}

// openNest reads the permit in the descriptor fd. It must precede ignoreSignals.
func openNest(fd string) (*nest, error) {
	number, err := strconv.Atoi(fd)
	if err != nil {
		return nil, err
	}
	n := &nest{calls: make(chan func())}
	if err := wire.ReadJSON(number, &n.permit); err != nil {
		return nil, err
	}
	if err := n.permit.stopPassingAdmin(); err != nil {
		return nil, err
	}
	go func() {
		runtime.LockOSThread()
		for call := range n.calls {
			call()
		}
	}()
	return n, nil
}

// admit makes a plan that of process 1, or of a further process in the namespace. It returns
// false if there is no namespace for it.
func (n *nest) admit(p *leaderPlan, isMain bool) bool {
	if n == nil || !isMain && n.first.Load() == 0 {
		return false
	}
	p.nest = n
	if isMain {
		p.newProc = planProc(n.permit)
	}
	return true
}

// fork is the package's fork, into the namespace.
func (n *nest) fork(p *leaderPlan) (pid int, errno syscall.Errno) {
	done := make(chan struct{})
	n.calls <- func() {
		defer close(done)
		if p.newProc == nil {
			pid, errno = fork(p)
			return
		}
		_, _, errno = syscall.RawSyscall6(unix.SYS_UNSHARE, unix.CLONE_NEWPID|unix.CLONE_NEWNS, 0, 0, 0, 0, uintptr(n.permit.Password))
		if errno == 0 {
			pid, errno = fork(p)
			n.first.Store(int64(pid))
		}
	}
	<-done
	return pid, errno
}

// statFlags is the index of a thread's flags in proc.StatFields, and flagExiting is PF_EXITING.
const statFlags, flagExiting = 6, 4

// ended reports whether process 1 is exiting or gone. The kernel then kills the namespace's other processes.
func (n *nest) ended() bool {
	if n == nil || n.first.Load() <= 0 {
		return false
	}
	threads, _ := proc.Numbers(fmt.Sprintf("/proc/%d/task", n.first.Load())) // it may be gone
	for _, thread := range threads {
		fields, err := proc.StatFields(thread)
		if err != nil {
			continue
		}
		if flags, _ := strconv.Atoi(string(fields[statFlags])); flags&flagExiting == 0 {
			return false
		}
	}
	return true
}

// procPlan has the calls by which process 1 covers init's /proc with its own. Only a process
// in a PID namespace can mount that namespace's.
type procPlan struct {
	dir      *byte
	mounts   []procMount
	password uintptr
}

type procMount struct {
	source, target, kind *byte
	flags                uintptr
	// optional is set if the kernel may lack the target.
	optional bool
}

func planProc(permit nestPermit) *procPlan {
	const restricted = unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC
	text := func(s string) *byte { return &append([]byte(s), 0)[0] }
	p := &procPlan{dir: text("/proc"), password: uintptr(permit.Password)}
	p.mounts = []procMount{{source: text("proc"), target: p.dir, kind: text("proc"), flags: restricted}}
	for _, name := range permit.ReadOnly {
		p.mounts = append(p.mounts,
			procMount{source: text(name), target: text(name), flags: unix.MS_BIND | unix.MS_REC, optional: true},
			procMount{target: text(name), flags: unix.MS_REMOUNT | unix.MS_BIND | unix.MS_RDONLY | restricted, optional: true})
	}
	for _, name := range permit.Covered { // the working directory is still the old /proc
		p.mounts = append(p.mounts, procMount{source: text("." + name[len("/proc"):]), target: text(name), flags: unix.MS_BIND})
	}
	return p
}

// mount runs in the forked leader.
//
//go:norace
//go:nosplit
//go:nocheckptr
func (p *procPlan) mount() syscall.Errno {
	if _, _, errno := syscall.RawSyscall(unix.SYS_CHDIR, uintptr(unsafe.Pointer(p.dir)), 0, 0); errno != 0 {
		return errno
	}
	for i := range p.mounts {
		m := &p.mounts[i]
		_, _, errno := syscall.RawSyscall6(unix.SYS_MOUNT, uintptr(unsafe.Pointer(m.source)), uintptr(unsafe.Pointer(m.target)),
			uintptr(unsafe.Pointer(m.kind)), m.flags, 0, p.password)
		if errno != 0 && (errno != unix.ENOENT || !m.optional) {
			return errno
		}
	}
	// From the old /proc, a relative path such as "." would lead to init's processes.
	root := [2]byte{'/'}
	_, _, errno := syscall.RawSyscall(unix.SYS_CHDIR, uintptr(unsafe.Pointer(&root[0])), 0, 0)
	return errno
}
