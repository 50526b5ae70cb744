package outage

import (
	"errors"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// Kind is the first byte of a message. The kinds of request are among them.
type Kind byte

// From the daemon, Proxy and Lease carry a listening socket. From the supervisor, they carry a connection that waits.
const (
	Proxy Kind = 'P'
	Lease Kind = 'L'
	// Direct is a connection to a listener of the router.
	Direct Kind = 'D'
	// HostPort is a connection to one of Sandbox.HostPorts.
	HostPort Kind = 'C'
	// Lookup is followed by the client's IPv4 address and port, and its DNS query.
	Lookup Kind = 'Q'
	// msgDone follows the supervisor's last request.
	msgDone Kind = 'E'
	// msgHosts is followed by the patterns of the allowed names, with spaces between them.
	msgHosts Kind = 'H'
	// These report a Use. The supervisors of release 0.7 take msgIdle for msgNone.
	msgBusy Kind = 'B'
	msgIdle Kind = 'O'
	msgNone Kind = 'I'
)

const maxMessage = 4096

// message may carry a descriptor. Otherwise file is -1.
type message struct {
	kind Kind
	data []byte
	file int
}

// send waits for space in a socket of the runtime's poller.
func send(conn *os.File, m message) (failure error) {
	var rights []byte
	if m.file >= 0 {
		rights = unix.UnixRights(m.file)
	}
	raw, err := conn.SyscallConn()
	if err != nil {
		return err
	}
	err = raw.Write(func(fd uintptr) bool {
		failure = unix.Sendmsg(int(fd), append([]byte{byte(m.kind)}, m.data...), rights, nil, unix.MSG_NOSIGNAL)
		return !errors.Is(failure, unix.EAGAIN)
	})
	return errors.Join(err, failure)
}

// receive returns io.EOF at the end of the connection. The message refers to buf.
func receive(conn *os.File, buf []byte) (m message, failure error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return m, err
	}
	var n, size int
	control := make([]byte, unix.CmsgSpace(4))
	err = raw.Read(func(fd uintptr) bool {
		for {
			n, size, _, _, failure = unix.Recvmsg(int(fd), buf, control, unix.MSG_CMSG_CLOEXEC)
			if !errors.Is(failure, unix.ECONNRESET) { // which is reported once, before the queued messages
				return !errors.Is(failure, unix.EAGAIN)
			}
		}
	})
	if err := errors.Join(err, failure); err != nil {
		return m, err
	}
	if n == 0 {
		return m, io.EOF
	}
	m = message{kind: Kind(buf[0]), data: buf[1:n], file: -1}
	if parts, _ := unix.ParseSocketControlMessage(control[:size]); len(parts) > 0 {
		if files, _ := unix.ParseUnixRights(&parts[0]); len(files) > 0 {
			m.file = files[0]
		}
	}
	return m, nil
}
