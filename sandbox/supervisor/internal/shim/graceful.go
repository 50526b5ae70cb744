package shim

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/execdir"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// graceful are an instance's commands that have their own grace time or sandbox. The instance stops after them.
type graceful struct {
	mu sync.Mutex
	// wakers has an eventfd for the loop of each.
	wakers map[int]bool
	// instance is the eventfd of the instance's loop, which the last command wakes.
	instance int
	stopping bool
}

// add returns an eventfd that becomes readable when the instance stops.
func (g *graceful) add() (int, error) {
	fd, err := unix.Eventfd(0, unix.EFD_CLOEXEC)
	if err != nil {
		return -1, err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.wakers == nil {
		g.wakers = map[int]bool{}
	}
	g.wakers[fd] = true
	if g.stopping {
		wake(fd)
	}
	return fd, nil
}

func (g *graceful) remove(fd int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.wakers, fd)
	unix.Close(fd)
	if g.instance > 0 && len(g.wakers) == 0 {
		wake(g.instance)
	}
}

// stop wakes the commands. It returns an eventfd that becomes readable when they have ended,
// or 0 if there is nothing to wait for.
func (g *graceful) stop() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.stopping = true
	for fd := range g.wakers {
		wake(fd)
	}
	if len(g.wakers) == 0 {
		return 0
	}
	if fd, err := unix.Eventfd(0, unix.EFD_CLOEXEC); err == nil {
		g.instance = fd
	}
	return g.instance
}

func wake(eventfd int) { _, _ = unix.Write(eventfd, []byte{1, 0, 0, 0, 0, 0, 0, 0}) }

// stopInstance lets the commands with their own grace time end first.
func (r *run) stopInstance(reason string) {
	r.instance.stopped.Store(&reason)
	_ = r.cgroups.Thaw() // frozen processes can still be killed
	r.deadline = time.Time{}
	if r.graceEvent = r.instance.graceful.stop(); r.graceEvent == 0 {
		r.terminate()
	}
}

// hold serves wire.AskHold.
func (in *instance) hold(conn int) {
	defer unix.Close(conn)
	event, err := in.graceful.add()
	if err != nil {
		return
	}
	defer in.graceful.remove(event)
	fds := []unix.PollFd{{Fd: int32(conn), Events: unix.POLLIN}, {Fd: int32(event), Events: unix.POLLIN}}
	for fds[0].Revents == 0 {
		if _, err := unix.Poll(fds, -1); err != nil && err != unix.EINTR {
			return
		}
		if fds[1].Revents != 0 {
			_ = wire.Send(conn, []byte(wire.SaidStopping+*in.stopped.Load())) // the next poll notices a failure
			fds[1] = unix.PollFd{Fd: -1}
		}
	}
}

// holdInstance makes a command with its own sandbox stop before its instance, whose processes it may depend on.
// If that fails, the daemon cancels the command after the instance has stopped.
func (r *run) holdInstance() {
	if r.spec.Join == "" || r.spec.Command == nil {
		return
	}
	dir, err := unix.Open(r.spec.Join, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return
	}
	defer unix.Close(dir)
	conn, err := wire.Dial(fmt.Sprintf("/proc/self/fd/%d/%s", dir, execdir.SockFile), unix.SOCK_SEQPACKET)
	if err == nil {
		_ = wire.Send(conn, []byte(wire.AskHold)) // the connection then ends
		r.graceEvent = conn
	}
}

// onGraceEvent stops a command whose instance stops, or an instance whose graceful commands have ended.
func (r *run) onGraceEvent() {
	event := r.graceEvent
	r.graceEvent = 0
	switch {
	case r.guest != nil:
		r.stopWithInstance(*r.guest.stopped.Load())
	case r.instance == nil:
		r.readHold(event)
	case r.killAt.IsZero() && !r.killed:
		r.terminate()
	}
}

func (r *run) stopWithInstance(reason string) {
	if r.out.cutOff(reason) {
		r.terminate()
	}
}

func (r *run) readHold(conn int) {
	buf := make([]byte, wire.MaxControlMsg)
	n, _, _, _ := wire.Receive(conn, buf, 0)
	reason, stopping := strings.CutPrefix(string(buf[:n]), wire.SaidStopping)
	switch {
	case stopping:
		r.graceEvent = conn
		r.stopWithInstance(reason)
	case n == 0: // the instance was killed
		r.cutGrace()
	}
}
