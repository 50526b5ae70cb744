package sandboxinit

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/outage"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

const (
	// forwardLimit bounds the connections that are open at once; more wait in
	// the listener's queue. Each costs some 50 KiB of the sandbox's memory.
	forwardLimit  = 320
	forwardQueue  = 128
	forwardBuffer = 16 << 10
	// gatewayPatience is how long a connection waits for a gateway that is not
	// there, and for which the supervisor does not stand in yet.
	gatewayPatience = 10 * time.Second
	gatewayPoll     = 50 * time.Millisecond
	lingerTime      = time.Second
)

// forwarder serves one Forward in init. It uses no package net, which would
// make every shim larger and slower to start; the runtime's poller works for
// sockets in files as well.
type forwarder struct {
	socket   string
	listener *os.File
	slots    chan struct{}
	local    *localProxy // nil outside an instance
}

// listenForward must come before the leader, so that the port is there when the
// first instruction of the command runs.
func listenForward(f *wire.Forward) (*forwarder, error) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("forwarder: %w", err)
	}
	err = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1)
	if err == nil { // connections inherit it; otherwise a TLS exchange waits for delayed ACKs
		err = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NODELAY, 1)
	}
	if err == nil {
		err = unix.Bind(fd, &unix.SockaddrInet4{Port: f.Port, Addr: [4]byte{127, 0, 0, 1}})
	}
	if err == nil {
		err = unix.Listen(fd, forwardQueue)
	}
	if err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("forwarder: listen on 127.0.0.1:%d: %w", f.Port, err)
	}
	return &forwarder{socket: f.Socket, listener: os.NewFile(uintptr(fd), "forward"), slots: make(chan struct{}, forwardLimit)}, nil
}

// run serves until init ends.
func (f *forwarder) run() {
	raw, err := f.listener.SyscallConn()
	if err != nil {
		return
	}
	for {
		f.slots <- struct{}{}
		fd, err := accept(raw)
		if err != nil {
			<-f.slots
			time.Sleep(gatewayPoll) // out of descriptors or memory: later there may be some
			continue
		}
		go func() {
			defer func() { <-f.slots }()
			f.serve(os.NewFile(uintptr(fd), "client"))
		}()
	}
}

func accept(raw syscall.RawConn) (fd int, err error) {
	wait := raw.Read(func(listener uintptr) bool {
		for {
			fd, _, err = unix.Accept4(int(listener), unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK)
			if err != unix.EINTR && err != unix.ECONNABORTED {
				return err != unix.EAGAIN
			}
		}
	})
	return fd, errors.Join(wait, err)
}

func (f *forwarder) serve(client *os.File) {
	defer client.Close()
	request := bufio.NewReaderSize(client, forwardBuffer)
	if f.local != nil && f.local.serve(client, request) {
		return
	}
	gateway, err := f.dial()
	if err != nil {
		_, _ = client.WriteString(outage.GatewayDown)
		return
	}
	defer gateway.Close()
	relay(side{client, request, client}, side{gateway, gateway, gateway})
}

// side is a socket, with the way to read it and to write to it.
type side struct {
	socket *os.File
	io.Reader
	io.Writer
}

// relay copies in both directions.
func relay(client, server side) {
	up := make(chan struct{})
	go func() {
		defer close(up)
		pipe(server, client)
	}()
	pipe(client, server)
	// The server has said all. Closing now, with the client still sending, would
	// reset its connection and lose what it has not read yet.
	_ = client.socket.SetReadDeadline(time.Now().Add(lingerTime))
	<-up
}

// dial waits for a gateway that is away for a moment.
func (f *forwarder) dial() (*os.File, error) {
	for deadline := time.Now().Add(gatewayPatience); ; time.Sleep(gatewayPoll) {
		fd, err := wire.Dial(f.socket, unix.SOCK_STREAM|unix.SOCK_NONBLOCK) // it connects immediately or not at all
		if err == nil {
			return os.NewFile(uintptr(fd), "gateway"), nil
		}
		// EAGAIN: the gateway's queue is full.
		absent := errors.Is(err, unix.ECONNREFUSED) || errors.Is(err, unix.ENOENT) || errors.Is(err, unix.EAGAIN)
		if !absent || time.Now().After(deadline) {
			return nil, err
		}
	}
}

// pipe moves bytes until from ends, and tells to so. What to does not take any
// more is read all the same for a moment, see relay.
func pipe(to, from side) {
	buf := make([]byte, forwardBuffer)
	for taken := true; ; {
		n, err := from.Read(buf)
		if n > 0 && taken {
			if _, werr := to.Write(buf[:n]); werr != nil {
				taken = false
				_ = from.socket.SetReadDeadline(time.Now().Add(lingerTime))
			}
		}
		if err != nil {
			break
		}
	}
	withFD(to.socket, func(fd int) { _ = unix.Shutdown(fd, unix.SHUT_WR) })
}
