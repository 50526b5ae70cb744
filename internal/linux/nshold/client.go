package nshold

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

const socketName = "namespaces.sock"

// Client is a daemon's connection to the holder, which keeps the holder running. The zero value is ready.
type Client struct {
	mu     sync.Mutex
	closed bool
	conn   *os.File
	// child is nil if an earlier daemon started the holder.
	child *os.Process
}

// Socket returns the path in dir to which supervisors connect. If no holder listens there, it starts one with the program shim.
func (c *Client) Socket(shim, dir string) (string, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	path := filepath.Join(dir, socketName)
	if c.closed || c.connected() {
		return path, nil
	}
	if c.child != nil { // it has died or is exiting, and must be reaped
		_ = c.child.Kill()
		_, _ = c.child.Wait()
	}
	c.disconnect()
	if err := c.connect(shim, path); err != nil {
		return "", fmt.Errorf("start the holder of mount namespaces at %s: %w", path, err)
	}
	return path, nil
}

// connected relies on the holder sending nothing, so that the only event is the connection's end.
func (c *Client) connected() bool {
	if c.conn == nil {
		return false
	}
	_, _, err := unix.Recvfrom(int(c.conn.Fd()), make([]byte, 1), unix.MSG_DONTWAIT)
	return errors.Is(err, unix.EAGAIN)
}

func (c *Client) connect(shim, path string) error {
	parent, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer parent.Close()
	// A socket's path may have only 108 bytes.
	short := fmt.Sprintf("/proc/self/fd/%d/%s", parent.Fd(), socketName)
	c.conn, err = dial(short)
	if !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.ECONNREFUSED) {
		return err
	}
	listener, err := listen(short)
	if err != nil {
		return err
	}
	defer listener.Close()
	// The holder exits if it finds no connection, so this one comes first.
	c.conn, err = dial(short)
	if err != nil {
		return err
	}
	cmd := exec.Command(shim, Command, path)
	cmd.Stdin = listener
	cmd.Dir = "/"
	cmd.Env = []string{"GOMAXPROCS=1"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // no signal for the daemon's group reaches it
	err = cmd.Start()
	c.child = cmd.Process
	return err
}

func dial(path string) (*os.File, error) {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	if err := unix.Connect(fd, &unix.SockaddrUnix{Name: path}); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), "holder"), nil
}

func listen(path string) (*os.File, error) {
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	listener := os.NewFile(uintptr(fd), "listener")
	err = unix.Bind(fd, &unix.SockaddrUnix{Name: path})
	if err == nil {
		err = os.Chmod(path, 0o600)
	}
	if err == nil {
		err = unix.Listen(fd, unix.SOMAXCONN)
	}
	if err != nil {
		return nil, errors.Join(err, listener.Close())
	}
	return listener, nil
}

func (c *Client) disconnect() {
	_ = c.conn.Close() // it may be nil
	if c.child != nil {
		_ = c.child.Release()
	}
	c.conn, c.child = nil, nil
}

// Close leaves the holder and its namespaces to the next daemon.
func (c *Client) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	c.disconnect()
}
