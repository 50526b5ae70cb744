package sandboxinit

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

// A port that the kernel also gives to clients may be given to the very socket
// that looks for a listener there.
func TestConnectDoesNotReachItself(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root: a network namespace of its own")
	}
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // the thread ends with its name space
		done <- func() error {
			if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
				return err
			}
			if err := loopbackUp(); err != nil {
				return err
			}
			// Of all ports these two alone are given out.
			if err := os.WriteFile("/proc/sys/net/ipv4/ip_local_port_range", []byte("40000 40001"), 0); err != nil {
				return err
			}
			for i := range uint16(32) {
				c, err := dialLoopback(40000 + i%2)
				if !errors.Is(err, unix.ECONNREFUSED) {
					return fmt.Errorf("connection %v: %w", c, err)
				}
			}
			return nil
		}()
	}()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// loopbackUp sets the network name space's only interface up.
func loopbackUp() error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	lo, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	lo.SetUint16(unix.IFF_UP)
	return unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, lo)
}
