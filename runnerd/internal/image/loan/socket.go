package loan

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/base/pause"
	"skerry.internal/internal/format/decodelimit"
	"skerry.internal/internal/linux/dirsocket"
	"skerry.internal/internal/linux/ondemand"
)

// watchAfter is how long a read runs before its connection is watched. A watch would slow the quick ones down.
const watchAfter = 10 * time.Millisecond

// reads counts the reads in flight. Each holds a connection.
var reads = decodelimit.NewSharedBudget(decodelimit.Descriptors(8, 2048))

// Socket serves the requests of the sandboxes' file servers. Only the daemon's user can reach it.
type Socket struct {
	// Dir is private to the daemon.
	Dir string
	// Read may wait for a lender. Stored fails instead.
	Read, Stored func(context.Context, ondemand.Request) ([][]byte, error)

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

// serve cancels a read whose connection is closed, as it is when the reading process is killed.
func (s *Socket) serve(ctx context.Context, conn net.Conn) {
	defer func() { _ = conn.Close() }()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	for in := bufio.NewReaderSize(conn, 512); ; {
		request, err := ondemand.ReadRequest(in)
		if err != nil {
			return
		}
		watched := make(chan struct{})
		watch := time.AfterFunc(watchAfter, func() {
			defer close(watched)
			if _, err := in.Peek(1); err != nil {
				cancel()
			}
		})
		if s.respond(ctx, conn, request) != nil {
			return
		}
		if !watch.Stop() {
			<-watched // until the next request
		}
	}
}

// respond returns an error if the connection must be closed. The server then repeats the request after a pause,
// so a read over its family's limit waits there, and holds nothing of the daemon.
func (s *Socket) respond(ctx context.Context, conn net.Conn, request ondemand.Request) error {
	reserved, err := reads.Reserve(ctx, cmp.Or(request.Family, request.Agent), 1)
	if err != nil {
		return s.respondFromStore(ctx, conn, request)
	}
	defer reserved.Release()
	pieces, err := s.Read(ctx, request)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	response := append(net.Buffers{{ondemand.Served}}, pieces...)
	if err != nil {
		response = net.Buffers{{ondemand.Failed}}
	}
	_, err = response.WriteTo(conn)
	return err
}

// respondFromStore lets a family whose reads hang continue with the files that are here.
func (s *Socket) respondFromStore(ctx context.Context, conn net.Conn, request ondemand.Request) error {
	pieces, err := s.Stored(ctx, request)
	if err != nil {
		return err
	}
	response := append(net.Buffers{{ondemand.Served}}, pieces...)
	_ = conn.SetWriteDeadline(time.Now().Add(time.Second)) // the server may be suspended; the write reports a closed connection
	_, err = response.WriteTo(conn)
	return cmp.Or(err, conn.SetWriteDeadline(time.Time{}))
}
