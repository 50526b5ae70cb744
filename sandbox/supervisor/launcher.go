package supervisor

import (
	"context"
	"fmt"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

// Launcher starts executions on shims that are running already and wait for
// work, which takes a process's start, some 2 ms, out of the way of each. A
// waiting shim costs about 3 MiB of memory. It ends when the daemon does, or
// lets go of its standard input.
type Launcher struct {
	shimPath string
	warm     chan *warmShim

	mu      sync.Mutex
	closed  bool
	closing chan struct{}
	pending sync.WaitGroup // refills
}

// warmShim waits for a directory on its standard input.
type warmShim struct {
	end   *shimEnd
	stdin *os.File
}

// NewLauncher keeps n shims waiting. Close it to end them.
func NewLauncher(shimPath string, n int) *Launcher {
	l := &Launcher{shimPath: shimPath, warm: make(chan *warmShim, n), closing: make(chan struct{})}
	for range n {
		l.refill(nil)
	}
	return l
}

// Start is like the function Start.
func (l *Launcher) Start(ctx context.Context, dir string, spec Spec) (*Handle, error) {
	if err := prepareDir(ctx, dir, spec); err != nil {
		return nil, err
	}
	end := l.takeWarm(dir)
	if end == nil {
		var err error
		if end, err = startShim(l.shimPath, dir, nil); err != nil {
			return nil, err
		}
	}
	return &Handle{dir: dir, end: end}, nil
}

// takeWarm hands dir to a waiting shim; nil if none took it. A shim that takes
// it and dies has never started anything, and Wait says so.
func (l *Launcher) takeWarm(dir string) *shimEnd {
	for {
		select {
		case s := <-l.warm:
			l.refill(s.end)
			_, err := s.stdin.WriteString(dir + "\n")
			s.stdin.Close()
			if err == nil {
				return s.end
			}
		default:
			return nil
		}
	}
}

// take returns a waiting shim, or else a new one.
func (l *Launcher) take() (*warmShim, error) {
	select {
	case s := <-l.warm:
		l.refill(s.end)
		return s, nil
	default:
		return startWarm(l.shimPath)
	}
}

// refillDelay bounds how long a taken shim is not replaced.
const refillDelay = 50 * time.Millisecond

// refill starts one more waiting shim in the background: not at once but when
// the execution that took the last one is over or takes longer, since the two
// would compete for the processor. A failure only means that an execution
// starts a shim of its own.
func (l *Launcher) refill(after *shimEnd) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return
	}
	l.pending.Go(func() {
		if after != nil {
			select {
			case <-after.reaped:
			case <-time.After(refillDelay):
			case <-l.closing:
				return
			}
		}
		s, err := startWarm(l.shimPath)
		if err != nil {
			return
		}
		select {
		case l.warm <- s:
		default:
			s.stdin.Close()
		}
	})
}

func startWarm(shimPath string) (*warmShim, error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("start shim: %w", err)
	}
	_ = unix.SetNonblock(fds[0], true) // for deadlines; the descriptor is valid
	ours, theirs := os.NewFile(uintptr(fds[0]), "shim"), os.NewFile(uintptr(fds[1]), "daemon")
	defer theirs.Close()
	end, err := startShim(shimPath, wire.WarmDir, theirs)
	if err != nil {
		ours.Close()
		return nil, err
	}
	return &warmShim{end, ours}, nil
}

// Close ends the waiting shims and returns when they are gone. Executions that
// run go on.
func (l *Launcher) Close() {
	l.mu.Lock()
	if !l.closed {
		l.closed = true
		close(l.closing)
	}
	l.mu.Unlock()
	l.pending.Wait()
	for {
		select {
		case s := <-l.warm:
			s.stdin.Close()
			<-s.end.reaped
		default:
			return
		}
	}
}
