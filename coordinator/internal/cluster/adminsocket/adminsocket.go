// Package adminsocket provides the Unix socket in a coordinator's data directory.
// Only the coordinator's user and root can connect to it.
package adminsocket

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
)

// dirName protects the socket whatever the umask and the data directory's mode.
const dirName = "admin"

// address names the socket through its open directory, because a socket address
// is limited to 107 bytes.
func address(dir *os.File) string { return fmt.Sprintf("/proc/self/fd/%d/socket", dir.Fd()) }

// Listen creates the socket, replacing one left by a crash. The caller must hold
// the data directory's lock. Closing the listener removes the socket.
func Listen(dataDir string) (net.Listener, error) {
	path := filepath.Join(dataDir, dirName)
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, err
	}
	if err := os.Chmod(path, 0o700); err != nil {
		return nil, err
	}
	dir, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	if err := os.Remove(address(dir)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, errors.Join(err, dir.Close())
	}
	ln, err := net.Listen("unix", address(dir))
	if err != nil {
		return nil, errors.Join(err, dir.Close())
	}
	return listener{ln, dir}, nil
}

type listener struct {
	net.Listener
	dir *os.File
}

// Close implements net.Listener.
func (l listener) Close() error { return errors.Join(l.Listener.Close(), l.dir.Close()) }

// Dial connects to the coordinator that uses dataDir. Errors include the remedy.
func Dial(ctx context.Context, dataDir string) (net.Conn, error) {
	conn, err := dial(ctx, dataDir)
	switch {
	case errors.Is(err, fs.ErrPermission):
		return nil, fmt.Errorf("no access to data_dir %s; run as root or as the coordinator's user: %w", dataDir, fs.ErrPermission)
	case err != nil:
		return nil, fmt.Errorf("no coordinator is running in data_dir %s; start it, or set --data-dir (DATA/coordinator for skerry dev): %w", dataDir, errors.Unwrap(err))
	}
	return conn, nil
}

func dial(ctx context.Context, dataDir string) (net.Conn, error) {
	dir, err := os.Open(filepath.Join(dataDir, dirName))
	if err != nil {
		return nil, err
	}
	defer func() { _ = dir.Close() }()
	return new(net.Dialer).DialContext(ctx, "unix", address(dir))
}
