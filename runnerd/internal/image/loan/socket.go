package loan

import (
	"bufio"
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/base/pause"
	"skerry.internal/internal/linux/dirsocket"
	"skerry.internal/internal/linux/ondemand"
)

// Socket serves the requests of the sandboxes' file servers. Only the daemon's user can reach it.
type Socket struct {
	// Dir is private to the daemon.
	Dir  string
	Read func(context.Context, ondemand.Request) ([][]byte, error)

	mu       sync.Mutex
	listener net.Listener
	tasks    sync.WaitGroup
}

// Listen serves until ctx ends. A further call replaces a socket that a cleaner has deleted.
func (s *Socket) Listen(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	name := filepath.Join(s.Dir, ondemand.SocketFile)
	if ctx.Err() != nil || s.listener != nil && unix.Access(name, unix.F_OK) == nil {
		return ctx.Err()
	}
	listener, err := dirsocket.Listen("unix", s.Dir, ondemand.SocketFile)
	if err != nil {
		return err
	}
	if s.listener != nil {
		_ = s.listener.Close()
	}
	s.listener = listener
	s.tasks.Go(func() { s.accept(ctx, listener) })
	return os.Chmod(name, 0o600)
}

// Wait returns when the context of Listen has ended, and all requests with it.
func (s *Socket) Wait() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tasks.Wait()
}

func (s *Socket) accept(ctx context.Context, listener net.Listener) {
	defer context.AfterFunc(ctx, func() { _ = listener.Close() })()
	for {
		conn, err := listener.Accept()
		if err == nil {
			s.tasks.Go(func() { s.serve(ctx, conn) })
		} else if errors.Is(err, net.ErrClosed) || !pause.For(ctx, retries.Max) {
			return
		}
	}
}

func (s *Socket) serve(ctx context.Context, conn net.Conn) {
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	for in := bufio.NewReaderSize(conn, 512); ; {
		request, err := ondemand.ReadRequest(in)
		if err != nil {
			return
		}
		pieces, err := s.Read(ctx, request)
		if ctx.Err() != nil {
			return // the server asks the next daemon
		}
		response := append(net.Buffers{{ondemand.Served}}, pieces...)
		if err != nil {
			response = net.Buffers{{ondemand.Failed}}
		}
		if _, err := response.WriteTo(conn); err != nil {
			return
		}
	}
}
