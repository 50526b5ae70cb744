// Package dirsocket serves a Unix socket in a directory that a sandbox mounts.
package dirsocket

import (
	"errors"
	"fmt"
	"net"
	"os"
)

// Listen replaces the socket, and lets every user who can reach dir connect. Closing the listener leaves the file.
func Listen(network, dir, name string) (*net.UnixListener, error) {
	open, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	defer func() { _ = open.Close() }()
	// The real path may be too long for a socket address.
	short := fmt.Sprintf("/proc/self/fd/%d/%s", open.Fd(), name)
	_ = os.Remove(short) // the next step reports a failure
	ln, err := net.ListenUnix(network, &net.UnixAddr{Name: short})
	if err != nil {
		return nil, err
	}
	ln.SetUnlinkOnClose(false)
	if err := os.Chmod(short, 0o666); err != nil {
		return nil, errors.Join(err, ln.Close())
	}
	return ln, nil
}
