package tunnel

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// socket tells a reset from an end of file. The kernel reports a reset once, so after a write has
// got that error, a read gets an end of file.
type socket struct {
	tcp *net.TCPConn
	// writing is held during a write, and guards reset.
	writing sync.Mutex
	reset   error
}

func (s *socket) read(buf []byte) (int, error) {
	n, err := s.tcp.Read(buf)
	if !errors.Is(err, io.EOF) {
		return n, err
	}
	_ = s.tcp.SetWriteDeadline(time.Unix(1, 0)) // interrupts a write that waits
	s.writing.Lock()
	defer s.writing.Unlock()
	_ = s.tcp.SetWriteDeadline(time.Time{})
	if s.reset != nil {
		return n, s.reset
	}
	return n, err
}

func (s *socket) write(data []byte) error {
	for {
		n, err := s.writeOnce(data)
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			return err
		}
		data = data[n:]
	}
}

func (s *socket) writeOnce(data []byte) (int, error) {
	s.writing.Lock()
	defer s.writing.Unlock()
	n, err := s.tcp.Write(data)
	// With EPIPE, the peer had closed its side first.
	if !errors.Is(err, syscall.EPIPE) && !errors.Is(err, os.ErrDeadlineExceeded) {
		s.reset = err
	}
	return n, err
}
