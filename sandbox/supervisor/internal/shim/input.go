package shim

import (
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

const (
	// inputPatience is how long a request that finds the buffer full may wait.
	inputPatience = 10 * time.Second
	maxParked     = 16
	maxWriters    = 16
	// terminalPoll is how often a full terminal is tried again: the kernel does
	// not tell of all room that comes about in one.
	terminalPoll = 200 * time.Millisecond
)

// input is the shim's side of an interactive command's standard input. Bytes
// are counted from the first; each is taken once, however often a client that
// got no answer repeats itself (I3).
type input struct {
	terminal bool
	hangUp   func() // ends a terminal's session

	arrived bool   // init has sent fd, which may be closed again before the command starts
	fd      int    // -1 until init has sent it, and when it is closed
	pending []byte // taken, not yet written
	total   uint64 // bytes taken
	ending  bool   // no more will come; fd is closed when pending is written
	closed  bool
	writers []writerRun // the latest last
	parked  []parked
}

// writerRun is the last unbroken run of bytes that one writer wrote. It tells a
// repetition from what another writer wrote meanwhile.
type writerRun struct {
	name       string
	start, end uint64
}

// parked is a connection whose answer has to wait.
type parked struct {
	conn  int
	until time.Time
}

func newInput(spec *wire.Input, hangUp func()) *input {
	if spec == nil {
		return nil
	}
	return &input{terminal: spec.Terminal != nil, hangUp: hangUp, fd: -1, pending: make([]byte, 0, wire.InputBuffer)}
}

// accept takes what a request brings and there is room for.
func (in *input) accept(q wire.InputRequest) wire.InputAnswer {
	if q.Offset > in.total {
		return wire.InputAnswer{Accepted: in.total, Closed: in.isClosed(), Refusal: wire.RefusedGap}
	}
	run := in.runOf(q.Writer)
	written := 0
	if run != nil && q.Offset >= run.start && q.Offset <= run.end {
		written = min(int(run.end-q.Offset), len(q.Data)) // a repetition
	}
	switch at := q.Offset + uint64(written); {
	case in.isClosed():
	case at == in.total:
		n := min(len(q.Data)-written, wire.InputBuffer-len(in.pending))
		in.take(q.Writer, q.Data[written:written+n])
		written += n
		in.ending = q.Close && written == len(q.Data)
	case written == 0 && (len(q.Data) > 0 || q.Close):
		return wire.InputAnswer{Accepted: in.total, Refusal: wire.RefusedConflict}
	}
	return wire.InputAnswer{Accepted: in.total, Written: written, Closed: in.isClosed()}
}

func (in *input) take(writer string, data []byte) {
	if len(data) == 0 {
		return
	}
	run := writerRun{name: writer, start: in.total}
	if old := in.runOf(writer); old != nil {
		if old.end == in.total {
			run.start = old.start
		}
		in.writers = slices.DeleteFunc(in.writers, func(w writerRun) bool { return w.name == writer })
	} else if len(in.writers) == maxWriters {
		in.writers = slices.Delete(in.writers, 0, 1)
	}
	in.pending = append(in.pending, data...)
	in.total += uint64(len(data))
	run.end = in.total
	in.writers = append(in.writers, run)
}

func (in *input) runOf(writer string) *writerRun {
	for i := range in.writers {
		if in.writers[i].name == writer {
			return &in.writers[i]
		}
	}
	return nil
}

func (in *input) isClosed() bool { return in.closed || in.ending }

func (in *input) full() bool { return len(in.pending) == wire.InputBuffer }

// opened begins to write to fd, which is in's from now on.
func (in *input) opened(fd int) {
	in.fd, in.arrived = fd, true
	in.flush()
}

// flush writes what the command's side takes now.
func (in *input) flush() {
	for in.fd >= 0 && len(in.pending) > 0 {
		n, err := unix.Write(in.fd, in.pending)
		switch {
		case err == unix.EINTR:
		case err == unix.EAGAIN, err == nil && n == 0:
			in.release()
			return
		case err != nil:
			in.shut() // EPIPE: nobody can read it any more
			return
		default:
			in.pending = in.pending[:copy(in.pending, in.pending[n:])]
		}
	}
	if in.ending && len(in.pending) == 0 && in.fd >= 0 {
		in.finish()
	}
	in.release()
}

// finish ends the input after its last byte: a pipe is closed, the session of a
// terminal is hung up, since closing that would lose the rest of its output.
func (in *input) finish() {
	if in.terminal && !in.closed {
		in.hangUp()
	}
	in.shut()
}

// shut ends the input now. A terminal stays open for its output.
func (in *input) shut() {
	in.closed, in.pending = true, nil
	if !in.terminal && in.fd >= 0 {
		unix.Close(in.fd)
		in.fd = -1
	}
	in.release()
}

// park keeps a connection until there is room.
func (in *input) park(conn int) bool {
	if len(in.parked) == maxParked {
		return false
	}
	in.parked = append(in.parked, parked{conn, time.Now().Add(inputPatience)})
	return true
}

// release answers those who waited, when there is room for much of what they
// bring or none will ever come.
func (in *input) release() {
	if !in.isClosed() && len(in.pending) > wire.InputBuffer/2 {
		return
	}
	in.answerParked(func(parked) bool { return true })
}

func (in *input) answerParked(due func(parked) bool) {
	in.parked = slices.DeleteFunc(in.parked, func(p parked) bool {
		if !due(p) {
			return false
		}
		_ = wire.Send(p.conn, encode(wire.InputAnswer{Accepted: in.total, Closed: in.isClosed()}))
		unix.Close(p.conn)
		return true
	})
}

// pollFd is what the main loop waits for.
func (in *input) pollFd() unix.PollFd {
	none := unix.PollFd{Fd: -1}
	switch {
	case in == nil || in.fd < 0 || in.closed:
		return none
	case len(in.pending) > 0:
		return unix.PollFd{Fd: int32(in.fd), Events: unix.POLLOUT}
	case in.terminal: // its hang-up would wake the loop for ever
		return none
	}
	return unix.PollFd{Fd: int32(in.fd)} // an error: nobody reads any more
}

// polled handles what the main loop saw.
func (in *input) polled(events int16) {
	switch {
	case in == nil || in.closed:
	case len(in.pending) > 0 && (events != 0 || in.terminal):
		in.flush()
	case events&unix.POLLERR != 0:
		in.shut()
	}
}

// expire answers those who have waited long enough.
func (in *input) expire(now time.Time) {
	if in != nil {
		in.answerParked(func(p parked) bool { return !now.Before(p.until) })
	}
}

// wakeAt is when the main loop must look again; zero: when something happens.
func (in *input) wakeAt() (at time.Time) {
	if in == nil {
		return at
	}
	if len(in.parked) > 0 {
		at = in.parked[0].until
	}
	if in.terminal && in.fd >= 0 && len(in.pending) > 0 && !in.closed {
		at = earliest(at, time.Now().Add(terminalPoll))
	}
	return at
}

// earliest of two times, of which zero ones don't count.
func earliest(a, b time.Time) time.Time {
	if a.IsZero() || (!b.IsZero() && b.Before(a)) {
		return b
	}
	return a
}

// resize sets the window's size, of which the kernel tells the foreground
// processes (SIGWINCH).
func (in *input) resize(w wire.WindowSize) string {
	switch {
	case in == nil || !in.terminal:
		return wire.RefusedNoTerminal
	case in.fd < 0:
		return wire.RefusedNotRunning
	}
	err := unix.IoctlSetWinsize(in.fd, unix.TIOCSWINSZ, &unix.Winsize{Row: w.Rows, Col: w.Cols})
	if err != nil {
		return err.Error()
	}
	return ""
}
