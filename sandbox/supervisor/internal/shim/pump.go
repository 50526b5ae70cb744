package shim

import (
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/execlog"
	"skerry.internal/sandbox/supervisor/internal/fdwait"
)

// pump moves output from the pipes into the log until both are at their end.
// One loop serves both, so that frames stand in the order of arrival.
type pump struct {
	log  *execlog.Writer
	out  int // read ends; the pump closes them
	err  int
	stop int // eventfd, or -1: return once the pipes are empty
	done chan struct{}
	open []int // the read ends that it did not close, once it is done
	size [2]pipeSize
	// waiter may be nil. The pump closes it.
	waiter *fdwait.Waiter
}

func newPump(log *execlog.Writer, out, err int) *pump {
	return &pump{log: log, out: out, err: err, stop: -1, done: make(chan struct{})}
}

// stopRounds limits the reads after a stop, in case a background process keeps writing.
// They empty the largest pipe.
const stopRounds = 256

func (p *pump) run() {
	defer close(p.done)
	defer p.waiter.Close()
	defer p.log.Idle()
	fds := []unix.PollFd{{Fd: int32(p.out), Events: unix.POLLIN}, {Fd: int32(p.err), Events: unix.POLLIN}, {Fd: int32(p.stop), Events: unix.POLLIN}}
	streams := []execlog.Stream{execlog.Stdout, execlog.Stderr}
	defer func() {
		for _, fd := range fds[:len(streams)] {
			if fd.Fd >= 0 {
				p.open = append(p.open, int(fd.Fd))
			}
		}
	}()
	stopping, rounds := false, 0
	for open := len(streams); open > 0 && rounds < stopRounds; {
		p.log.Throttle()
		if err := p.waiter.Poll(fds, p.settlePipes(fds)); err != nil {
			continue // EINTR: nothing else can go wrong with valid arguments
		}
		// Only a poll that began after the stop proves that the pipes are empty.
		if stopping && fds[0].Revents|fds[1].Revents == 0 {
			return
		}
		if stopping = fds[2].Revents != 0; stopping {
			rounds++
		}
		for i := range streams {
			if fds[i].Revents != 0 && !p.forward(int(fds[i].Fd), streams[i], &p.size[i]) {
				unix.Close(int(fds[i].Fd))
				fds[i].Fd = -1 // poll ignores it from now on
				open--
			}
		}
	}
}

// settlePipes returns when it must be called again, or zero.
func (p *pump) settlePipes(fds []unix.PollFd) time.Time {
	millis := max(p.size[0].settle(int(fds[0].Fd)), p.size[1].settle(int(fds[1].Fd)))
	if millis < 0 {
		return time.Time{}
	}
	return time.Now().Add(time.Duration(millis) * time.Millisecond)
}

// forward moves what one read gives; false at the end of the stream.
func (p *pump) forward(fd int, stream execlog.Stream, size *pipeSize) bool {
	n, err := unix.Read(fd, p.log.Payload())
	if err == unix.EINTR || err == unix.EAGAIN {
		return true
	}
	if err != nil || n <= 0 {
		return false
	}
	size.read(fd, n)
	p.log.Commit(stream, n, time.Now())
	return true
}

// hurry ends the wait for the log's readers. A filter such as tee has little time to pass on the
// last output of a leader that has ended.
func (p *pump) hurry() {
	if p != nil {
		p.log.Release()
	}
}

// finish takes the last output of a command that has ended, without waiting for the log's readers.
// With held, something may still hold the pipes, so it takes only what they contain. It reports
// false if it gave up on a pipe.
func (p *pump) finish(held bool) bool {
	p.hurry()
	if !held || p.stop < 0 {
		return p.wait(pipeLimit)
	}
	_, _ = unix.Write(p.stop, []byte{1, 0, 0, 0, 0, 0, 0, 0}) // an eventfd accepts it
	// Only the disk can delay it now, and a time limit would lose output.
	<-p.done
	return true
}

// wait reports whether the pump reached the end of both streams within d.
func (p *pump) wait(d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-p.done:
		return true
	case <-t.C:
		return false
	}
}
