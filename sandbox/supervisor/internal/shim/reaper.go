package shim

import (
	"fmt"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/ondemand"
	"skerry.internal/sandbox/supervisor/internal/proc"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// reaper waits for the host command and, should that be killed, for what the
// shim then inherits as a subreaper. Its event fires when no child is left:
// since init is only reaped after its whole namespace is dead, that is the
// proof that nothing of the sandbox lives.
type reaper struct {
	event int // eventfd, readable when all are gone

	mu     sync.Mutex
	host   int // 0 once reaped: its pid may then be reused
	init   proc.ID
	initFD int // pidfd of init, -1 while unknown
	status syscall.WaitStatus
	sum    wire.Usage
	// imageServer is another child, or nil.
	imageServer *ondemand.Server
}

func newReaper() (*reaper, error) {
	event, err := unix.Eventfd(0, unix.EFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("reaper: %w", err)
	}
	return &reaper{event: event, initFD: -1}, nil
}

// start watches over the host command, which must be a child already.
func (r *reaper) start(host int) {
	r.host = host
	go r.run()
}

func (r *reaper) run() {
	for r.waitOne() {
	}
	_, _ = unix.Write(r.event, []byte{1, 0, 0, 0, 0, 0, 0, 0})
}

// waitOne reaps a child, first looking without reaping: the host command's pid
// must stay its own until nobody may signal it any more.
func (r *reaper) waitOne() bool {
	for {
		err := unix.Waitid(unix.P_ALL, 0, nil, unix.WEXITED|unix.WNOWAIT|unix.WALL, nil)
		if err == nil {
			break
		}
		if err != unix.EINTR {
			return false // ECHILD
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	var status syscall.WaitStatus
	var usage syscall.Rusage
	pid, err := syscall.Wait4(-1, &status, syscall.WALL|syscall.WNOHANG, &usage)
	if err != nil || pid <= 0 {
		return err == syscall.EINTR || err == nil
	}
	wire.AddUsage(&r.sum, &usage)
	r.imageServer.Check()
	if pid == r.host {
		r.host, r.status = 0, status
		// bwrap is gone: init must not live on, whatever ended bwrap.
		r.imageServer.Dismiss()
		killChildren()
	}
	return true
}

func (r *reaper) setInit(id proc.ID, fd int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.init, r.initFD = id, fd
}

// kill ends init, and with it the namespace, or bwrap where init is not known.
// bwrap's end takes init with it (--die-with-parent).
func (r *reaper) kill() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.killInit() && r.host != 0 {
		_ = unix.Kill(r.host, unix.SIGKILL)
	}
	if r.imageServer != nil {
		time.AfterFunc(time.Second, r.killRest)
	}
}

// killRest releases the processes that cannot die while they wait for a stuck image server.
func (r *reaper) killRest() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.host != 0 {
		r.imageServer.Dismiss()
		killChildren()
	}
}

func (r *reaper) killInit() bool {
	return r.initFD >= 0 && r.init.Signal(r.initFD, unix.SIGKILL) == nil
}

// killChildren kills what the shim has inherited. bwrap asks for its own child's
// death together with its own only late in the set-up: killed before, it leaves
// a child that waits for it for ever. Nobody else reaps children here, so their
// pids can't be reused meanwhile.
func killChildren() {
	if unix.Waitid(unix.P_ALL, 0, nil, unix.WEXITED|unix.WNOHANG|unix.WNOWAIT|unix.WALL, nil) == unix.ECHILD {
		return
	}
	tasks, _ := proc.Numbers("/proc/self/task")
	for _, task := range tasks {
		for _, pid := range proc.ReadPIDs(fmt.Sprintf("/proc/self/task/%d/children", task)) {
			_ = unix.Kill(pid, unix.SIGKILL)
		}
	}
}

func (r *reaper) usage() wire.Usage {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.sum
}

func (r *reaper) hostStatus() syscall.WaitStatus {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.status
}
