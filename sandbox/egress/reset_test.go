package egress

import (
	"errors"
	"io"
	"net"
	"syscall"
	"testing"

	"skerry.internal/internal/testkit/waittest"
)

func TestAResetIsPassedOnWhileTheOtherSideSends(t *testing.T) {
	for _, resetter := range []string{"server", "client"} {
		t.Run(resetter, func(t *testing.T) {
			sawReset := make(chan bool, 1)
			server, client := resetMidway, func(c net.Conn) { sawReset <- sendUntilReset(c) }
			if resetter == "client" {
				server, client = client, server
			}
			f := newStreams(t, func(_ *Config, p *Policy) { p.MaxConnections = 100 }, server, "a.example:5432")
			for i := range 100 {
				c := f.connectTo(t, "a.example:5432", "\x00")
				client(c)
				if !waittest.Receive(t, "the connection's end", sawReset) {
					t.Errorf("connection %d got an end of file", i)
				}
				c.Close()
			}
		})
	}
}

func TestAServersResetBeforeAnyDataIsPassedOn(t *testing.T) {
	f := newStreams(t, func(*Config, *Policy) {}, func(c net.Conn) { c.(*net.TCPConn).SetLinger(0) }, "a.example:5432")
	for range 5 {
		wantReset(t, f.connectTo(t, "a.example:5432", ""))
	}
}

func resetMidway(c net.Conn) {
	io.CopyN(io.Discard, c, 64<<10)
	c.(*net.TCPConn).SetLinger(0)
	c.Close()
}

// sendUntilReset returns false if an end of file comes first. Either direction can get the report of a reset.
func sendUntilReset(c net.Conn) bool {
	read := make(chan error, 1)
	go func() {
		_, err := io.Copy(io.Discard, c)
		read <- err
	}()
	var err error
	for data := make([]byte, 32<<10); err == nil; {
		_, err = c.Write(data)
	}
	return errors.Is(errors.Join(err, <-read), syscall.ECONNRESET)
}
