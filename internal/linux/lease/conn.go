package lease

import (
	"encoding/json"
	"errors"

	"golang.org/x/sys/unix"
)

// conn is a blocking socket that keeps the boundaries of messages.
type conn int

// maxFiles is the kernel's limit for one message.
const maxFiles = 253

// dial sends a request to the daemon.
func dial(q Request) (conn, error) {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return -1, err
	}
	c := conn(fd)
	if err = unix.Connect(fd, &unix.SockaddrUnix{Name: Dir + "/" + SocketFile}); err == nil {
		err = c.send(q)
	}
	if err != nil {
		c.close()
	}
	return c, err
}

func (c conn) close() { _ = unix.Close(int(c)) }

func (c conn) send(message any, files ...int) error {
	data, err := json.Marshal(message)
	if err != nil {
		return err
	}
	var rights []byte
	if len(files) > 0 {
		rights = unix.UnixRights(files...)
	}
	return unix.Sendmsg(int(c), data, rights, nil, unix.MSG_NOSIGNAL)
}

// receive returns an error at the end of the connection.
func (c conn) receive(message any) (files []int, err error) {
	data, control := make([]byte, MaxMessage), make([]byte, unix.CmsgSpace(4*maxFiles))
	for {
		n, size, _, _, err := unix.Recvmsg(int(c), data, control, unix.MSG_CMSG_CLOEXEC)
		if errors.Is(err, unix.EINTR) || errors.Is(err, unix.ECONNRESET) { // a reset is reported once, before the queued messages
			continue
		}
		if err != nil {
			return nil, err
		}
		if parts, _ := unix.ParseSocketControlMessage(control[:size]); len(parts) > 0 {
			files, _ = unix.ParseUnixRights(&parts[0]) // the receiver counts them
		}
		return files, json.Unmarshal(data[:n], message)
	}
}
