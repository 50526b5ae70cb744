package tunnel

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"skerry.internal/internal/testkit/waittest"
)

// pair returns both ends of a TCP connection.
func pair(t *testing.T) (outer, inner *net.TCPConn) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err == nil {
		defer l.Close()
		outer, err = net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr))
	}
	if err == nil {
		inner, err = l.AcceptTCP()
	}
	if err != nil {
		t.Fatal(err)
	}
	outer.SetDeadline(waittest.Deadline(t))
	t.Cleanup(func() { outer.Close() })
	return outer, inner
}

// bed has both sides of a tunnel.
type bed struct {
	t        *testing.T
	sides    [2]*Mux
	accepted chan *Conn
}

func newBed(t *testing.T) *bed {
	b := &bed{t: t, sides: [2]*Mux{New(t.Context()), New(t.Context())}, accepted: make(chan *Conn, 1)}
	var pumps sync.WaitGroup
	t.Cleanup(pumps.Wait)
	for i, from := range b.sides {
		to := b.sides[1-i]
		pumps.Go(func() {
			for batch, err := from.Next(); err == nil; batch, err = from.Next() {
				if err := to.Receive(batch, func(f *Frame) { b.accepted <- to.Accept(f.Connection) }); err != nil {
					t.Error(err)
				}
			}
			to.Close(io.ErrClosedPipe)
		})
	}
	return b
}

// connect returns the programs' sockets.
func (b *bed) connect() (ends [2]*net.TCPConn) {
	opened := b.sides[0].Open("in_1", 80)
	for i, c := range []*Conn{opened, <-b.accepted} {
		var inner *net.TCPConn
		ends[i], inner = pair(b.t)
		go func() {
			c.Run(b.t.Context(), inner)
			inner.Close()
		}()
	}
	return ends
}

// The model is a TCP connection: a reader gets a prefix, and an end of file only if the writer has sent all and closed its side.
func TestConnectionsFollowTheModel(t *testing.T) {
	for seed := range byte(12) {
		source := rand.NewChaCha8([32]byte{seed})
		random, b, breaks := rand.New(source), newBed(t), seed%3 == 0
		var programs sync.WaitGroup
		for range 12 {
			ends, resets := b.connect(), random.IntN(4) == 0
			for i, end := range ends {
				data := make([]byte, random.IntN([]int{1, 100, 5 * Window}[random.IntN(3)]))
				source.Read(data)
				piece := 1000 + random.IntN(Window)
				if i == 1 && (resets || breaks) { // one direction, so that only the read can see the reset
					continue
				}
				programs.Go(func() {
					for chunk := range slices.Chunk(data, piece) {
						end.Write(chunk)
					}
					if resets {
						end.SetLinger(0)
						end.Close()
					} else {
						end.CloseWrite()
					}
				})
				programs.Go(func() {
					got, err := io.ReadAll(ends[1-i])
					whole := err == nil
					if !bytes.HasPrefix(data, got) || whole && (resets || len(got) != len(data)) || !whole && (!resets && !breaks || !errors.Is(err, syscall.ECONNRESET)) {
						t.Errorf("seed %d: got %d of %d bytes and %v; reset: %v", seed, len(got), len(data), err, resets)
					}
				})
			}
		}
		if breaks {
			b.sides[random.IntN(2)].Close(io.ErrClosedPipe)
		}
		programs.Wait()
		waittest.Until(t, "both sides forget the connections", func() bool { return b.sides[0].Len()+b.sides[1].Len() == 0 })
	}
}

// A select chooses randomly between the queue and the tunnel's end, so the test tries many times.
func TestNoEndOfFileFollowsDataThatWasDropped(t *testing.T) {
	for range 200 {
		m := New(t.Context())
		c := m.Accept(1)
		m.Close(io.ErrClosedPipe)
		c.fromSocket(strings.NewReader("data"))
		if batch, err := m.Next(); !errors.Is(err, io.ErrClosedPipe) {
			t.Fatalf("after its end, the tunnel has sent %v", batch)
		}
	}
}

func TestAStalledReaderDelaysNoOtherConnection(t *testing.T) {
	b := newBed(t)
	stalled := b.connect()
	go stalled[0].Write(make([]byte, 64<<20))
	sender := b.sides[0].conns[1]
	waittest.Until(t, "the sender has no credit", func() bool {
		sender.mu.Lock()
		defer sender.mu.Unlock()
		return sender.credit < readSize
	})
	other := b.connect()
	go func() {
		other[0].Write(make([]byte, 32<<20))
		other[0].Close()
	}()
	if n, err := io.Copy(io.Discard, other[1]); n != 32<<20 || err != nil {
		t.Errorf("got %d bytes, %v", n, err)
	}
}

func TestAPeerCannotExceedTheWindow(t *testing.T) {
	for name, frames := range map[string][]*Frame{
		"data":          {{Data: make([]byte, Window)}, {Data: []byte("x")}},
		"credit":        {{Credit: 1}},
		"after the end": {{End: true}, {Data: []byte("x")}},
	} {
		m, last := New(t.Context()), len(frames)-1
		m.Accept(0)
		if before, err := m.Receive(frames[:last], nil), m.Receive(frames[last:], nil); before != nil || err == nil {
			t.Errorf("%s: got %v, then %v", name, before, err)
		}
	}
}

func TestASilentTunnelEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, began := New(t.Context()), time.Now()
		for range 10 {
			if batch, err := m.Next(); batch != nil || err != nil {
				t.Fatalf("want a heartbeat, got %v, %v", batch, err)
			}
			m.Receive(nil, nil)
		}
		<-m.Context().Done()
		if cause := context.Cause(m.Context()); !errors.Is(cause, ErrSilent) || time.Since(began) != 14*Heartbeat {
			t.Errorf("%v after %v", cause, time.Since(began))
		}
	})
}

func TestOnlyTheEventsOfStreamsWaitForEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := New(t.Context())
		c := m.Accept(1)
		expect := func(what string, wait time.Duration, sizes ...int) {
			for _, n := range sizes {
				m.enqueue(&Frame{}, c.isEvent(n))
			}
			began := time.Now()
			if batch, _ := m.Next(); len(batch) != len(sizes) || time.Since(began) != wait {
				t.Errorf("%s: %d frames after %v", what, len(batch), time.Since(began))
			}
		}
		expect("a header", 0, 100)
		expect("its body", 0, 100)
		time.Sleep(streamAfter) // virtual time
		expect("an event in an idle tunnel", 0, 100)
		expect("further events", pace, 100, 100)
		expect("a large write", 0, 100, eventBytes+1)
		expect("many events", 0, slices.Repeat([]int{100}, queuedFrames)...)
		c.receive(&Frame{Data: []byte("x")})
		expect("the next response", 0, 100)
	})
}

func TestI10DataForAPeerThatDoesNotReadIsLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := New(t.Context())
		defer m.Close(io.EOF)
		for range queuedFrames {
			go m.Send(&Frame{Data: make([]byte, readSize)})
		}
		synctest.Wait()
		if queued := len(m.out) * readSize; queued != queuedBytes {
			t.Errorf("%d bytes are queued", queued)
		}
		for got := 0; got < queuedFrames; {
			batch, err := m.Next()
			if err != nil {
				t.Fatalf("after %d frames: %v", got, err)
			}
			got += len(batch)
		}
	})
}
