// Package suitetest holds what the tests of several packages share: the size of
// their workloads, ports and scratch space.
package suitetest

import (
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// Long reports whether SKERRY_LONG is set, as it is by make test-long.
func Long() bool { return os.Getenv("SKERRY_LONG") != "" }

// Size returns quick for make test and full for make test-long.
func Size[T any](quick, full T) T {
	if Long() {
		return full
	}
	return quick
}

// The range is below the kernel's ephemeral ports and those of testcluster.
const firstPort, ports = 10000, 10000

var (
	portOffset = rand.Uint32N(ports) // keeps processes that share a network namespace apart
	portsUsed  atomic.Uint32
)

// FreeAddress returns a loopback address for a server that starts later or
// restarts. Neither an outgoing connection nor another call takes it meanwhile.
func FreeAddress(t testing.TB) string {
	t.Helper()
	for range 100 {
		address := fmt.Sprintf("127.0.0.1:%d", firstPort+(portOffset+portsUsed.Add(1))%ports)
		if free(address) {
			return address
		}
	}
	t.Fatalf("no free port from %d to %d", firstPort, firstPort+ports-1)
	return ""
}

func free(address string) bool {
	// A child forked now would hold the port until it calls exec.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	l, err := net.Listen("tcp", address)
	return err == nil && l.Close() == nil
}

// TempInMemory points TMPDIR at /dev/shm if that has 1 GiB free. Call it from the
// TestMain of a package whose timeouts must not depend on a busy disk.
func TempInMemory() {
	var fs unix.Statfs_t
	if unix.Statfs("/dev/shm", &fs) == nil && fs.Bavail*uint64(fs.Bsize) >= 1<<30 {
		_ = os.Setenv("TMPDIR", "/dev/shm") // fails only for an invalid name
	}
}
