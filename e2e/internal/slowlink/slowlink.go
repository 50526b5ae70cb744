// Package slowlink relays TCP connections with a delay and a limited rate.
package slowlink

import (
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// Shape describes one direction of each connection.
type Shape struct {
	Delay time.Duration
	// BytesPerSecond is unlimited if it is 0.
	BytesPerSecond int64
}

// Link is a relay on loopback.
type Link struct {
	// Address is where clients connect.
	Address string

	target   string
	up, down Shape
	sent     atomic.Int64
}

// Start relays to target until the test ends. up shapes what clients send, and down what they receive.
func Start(t testing.TB, target string, up, down Shape) (*Link, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	t.Cleanup(func() { _ = listener.Close() })
	l := &Link{Address: listener.Addr().String(), target: target, up: up, down: down}
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go l.relay(client)
		}
	}()
	return l, nil
}

// Sent returns the number of bytes that have passed from clients to the target.
func (l *Link) Sent() int64 { return l.sent.Load() }

// relay ends both connections when one of them ends.
func (l *Link) relay(client net.Conn) {
	server, err := net.Dial("tcp", l.target)
	if err != nil {
		_ = client.Close()
		return
	}
	var directions sync.WaitGroup
	directions.Go(func() { l.up.copy(server, client, &l.sent) })
	directions.Go(func() { l.down.copy(client, server, new(atomic.Int64)) })
	directions.Wait()
}

type packet struct {
	data    []byte
	arrival time.Time
}

// copy closes to after it has delivered everything.
func (s Shape) copy(to, from net.Conn, count *atomic.Int64) {
	const packetsInFlight = 1024
	wire := make(chan packet, packetsInFlight)
	go s.send(wire, from)
	for p := range wire {
		time.Sleep(time.Until(p.arrival))
		n, _ := to.Write(p.data) // after a failure, the other direction closes from
		count.Add(int64(n))
	}
	_ = to.Close()
}

// send puts what it reads on the wire, at the shape's rate.
func (s Shape) send(wire chan<- packet, from net.Conn) {
	defer close(wire)
	buffer := make([]byte, 64<<10)
	for {
		n, err := from.Read(buffer)
		if s.BytesPerSecond > 0 {
			time.Sleep(time.Duration(int64(n) * int64(time.Second) / s.BytesPerSecond))
		}
		if n > 0 {
			wire <- packet{append([]byte(nil), buffer[:n]...), time.Now().Add(s.Delay)}
		}
		if err != nil {
			return
		}
	}
}
