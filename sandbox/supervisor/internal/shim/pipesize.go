package shim

import (
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

// A pipe is quiet once no read has returned busyRead bytes for quietAfter.
const (
	busyRead   = 2048
	quietAfter = time.Second
)

// pipeSize shrinks a quiet output pipe, and restores a busy one. The zero value does neither.
type pipeSize struct {
	quietPages int
	shrinkAt   time.Time // zero while the pipe is small
}

func newPipeSize(spec *wire.Spec) pipeSize {
	switch {
	case spec.Serve: // only init writes to it
		return pipeSize{wire.SignalPipe, time.Now()}
	case spec.SmallPipes:
		return pipeSize{wire.SmallPipe, time.Now().Add(quietAfter)}
	}
	return pipeSize{}
}

// read takes the size of each read.
func (s *pipeSize) read(fd, bytes int) {
	if s.quietPages > 0 && bytes >= busyRead && (!s.shrinkAt.IsZero() || wire.ResizePipe(fd, wire.FullPipe)) {
		s.shrinkAt = time.Now().Add(quietAfter)
	}
}

// settle returns the milliseconds after which it must be called again, or -1.
func (s *pipeSize) settle(fd int) int {
	if s.shrinkAt.IsZero() {
		return -1
	}
	if !time.Now().Before(s.shrinkAt) {
		if _, noPipe := unix.FcntlInt(uintptr(fd), unix.F_GETPIPE_SZ, 0); noPipe != nil || wire.ResizePipe(fd, s.quietPages) {
			s.shrinkAt = time.Time{}
			return -1
		}
	}
	return int(quietAfter.Milliseconds())
}
