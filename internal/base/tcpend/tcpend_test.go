package tcpend

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"skerry.internal/internal/testkit/waittest"
)

func TestAReadReportsWhatThePeerDidAfterAWriteHasFailed(t *testing.T) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	for linger, want := range map[int]error{0: syscall.ECONNRESET, -1: io.EOF} {
		peer, err := net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr))
		if err != nil {
			t.Fatal(err)
		}
		own, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		peer.SetLinger(linger)
		peer.Close()
		c := New(own)
		waittest.Until(t, "the write fails", func() bool {
			_, err := c.Write([]byte("x"))
			return err != nil
		})
		for range 2 {
			if _, err := c.Read(make([]byte, 1)); !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		}
		own.Close()
	}
}

// halfClosed is a connection whose peer has sent its end of file, and still reads.
type halfClosed struct{ net.Conn }

func (halfClosed) Read([]byte) (int, error) { return 0, io.EOF }

func TestAnEndOfFileLeavesAWaitingWriteAndItsDeadlineAlone(t *testing.T) {
	const data, limit = "first, second", time.Minute
	for taken, want := range map[string]error{data: nil, "first, sec": os.ErrDeadlineExceeded} {
		synctest.Test(t, func(t *testing.T) {
			own, peer := net.Pipe()
			defer peer.Close()
			c, began := New(halfClosed{own}), time.Now()
			c.SetWriteDeadline(began.Add(limit))
			go func() {
				got := make([]byte, len(taken))
				io.ReadFull(peer, got[:5])
				synctest.Wait()
				_, err := c.Read(got)
				io.ReadFull(peer, got[5:])
				if !errors.Is(err, io.EOF) || string(got) != taken {
					t.Errorf("the read got %v, and the peer %q", err, got)
				}
			}()
			n, err := c.Write([]byte(data))
			if waited := time.Since(began); n != len(taken) || !errors.Is(err, want) || (waited == limit) != (want != nil) {
				t.Errorf("wrote %d bytes in %v: %v", n, waited, err)
			}
		})
	}
}
