//go:build !linux

package streams

import (
	"net"
	"time"
)

// awaitRead gives the peer about as much time as Docker's start of a process does.
func awaitRead(net.Conn) { time.Sleep(50 * time.Millisecond) }

// hasHungUp cannot tell a client that has left from one that has only ended its input.
func hasHungUp(net.Conn) bool { return false }
