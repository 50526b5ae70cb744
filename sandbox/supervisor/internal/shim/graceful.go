package shim

import (
	"cmp"
	"sync"

	"golang.org/x/sys/unix"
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
// or -1 if there is nothing to wait for.
func (g *graceful) stop() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.stopping = true
	for fd := range g.wakers {
		wake(fd)
	}
	if len(g.wakers) == 0 {
		return -1
	}
	if fd, err := unix.Eventfd(0, unix.EFD_CLOEXEC); err == nil {
		g.instance = fd
	}
	return cmp.Or(g.instance, -1)
}

func wake(eventfd int) { _, _ = unix.Write(eventfd, []byte{1, 0, 0, 0, 0, 0, 0, 0}) }
