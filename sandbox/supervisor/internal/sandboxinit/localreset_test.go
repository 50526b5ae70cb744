package sandboxinit

import (
	"bufio"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/testkit/waittest"
)

// connected returns a program's end of a TCP connection, and the init's.
func connected(t *testing.T) (*net.TCPConn, *os.File) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	own, err := dial(unix.AF_INET, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}, Port: l.Addr().(*net.TCPAddr).Port})
	if err != nil {
		t.Fatal(err)
	}
	program, err := l.AcceptTCP()
	if err != nil {
		t.Fatal(err)
	}
	program.SetDeadline(waittest.Deadline(t))
	return program, own
}

func TestALocalServersResetIsPassedOnWhileItsClientSends(t *testing.T) {
	for i := range 100 {
		client, fromClient := connected(t)
		server, toServer := connected(t)
		go func() {
			defer fromClient.Close()
			relayLocal(fromClient, bufio.NewReader(fromClient), toServer, proxyRequest{})
		}()
		go func() {
			io.CopyN(io.Discard, server, 64<<10)
			server.SetLinger(0)
			server.Close()
		}()
		written := make(chan error, 1)
		go func() {
			_, err := io.WriteString(client, "CONNECT db:5432 HTTP/1.1\r\n\r\n")
			for data := make([]byte, 32<<10); err == nil; {
				_, err = client.Write(data)
			}
			written <- err
		}()
		_, err := io.Copy(io.Discard, client)
		if err = errors.Join(err, <-written); !errors.Is(err, syscall.ECONNRESET) { // either direction can get the report
			t.Errorf("connection %d: %v", i, err)
		}
		client.Close()
	}
}
