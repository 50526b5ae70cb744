// Package reach checks that the runners of a gang can connect to each other before its ranks start.
// Each rank that is ready listens on its address. Rank 0 connects to each other one, which connects back.
package reach

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"sync"
	"time"

	"skerry.internal/internal/base/pause"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// patience is how long Check repeats a connection that fails, and attempt limits one.
	patience, attempt = 10 * time.Second, 4 * time.Second
	// maxCallers limits the connections that a listener serves concurrently.
	maxCallers = 16
)

// greeting is what a caller sends. Its ids prove that it has reached the right host, and
// not another one with the same private address.
type greeting struct {
	To, From id
	// Port is where the listener must connect back to, or 0.
	Port uint16
}

type id [sha256.Size]byte

func idOf(host *skerryv1.RankHost) id { return sha256.Sum256([]byte("reach " + host.GetToken())) }

// A listener's responses.
const connected, noWayBack = 'y', 'n'

var (
	errNoWayBack = errors.New("only the connection from rank 0 works")
	errStranger  = errors.New("another program responded")
)

// Listen responds to checks until stop is called, and sets the host's CheckPort.
func Listen(ctx context.Context, host *skerryv1.RankHost) (stop func(), err error) {
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", net.JoinHostPort(host.GetAddress(), "0"))
	if err != nil {
		return nil, err
	}
	host.CheckPort = uint32(addressOf(l.Addr()).Port())
	ctx, cancel := context.WithCancel(ctx)
	own, callers := idOf(host), make(chan struct{}, maxCallers)
	var serving sync.WaitGroup
	serving.Go(func() {
		for ctx.Err() == nil {
			conn, err := l.Accept()
			if err != nil {
				pause.For(ctx, 100*time.Millisecond)
				continue
			}
			callers <- struct{}{}
			serving.Go(func() {
				serve(ctx, conn, own)
				<-callers
			})
		}
	})
	return func() {
		cancel()
		_ = l.Close() // nothing was written to it
		serving.Wait()
	}, nil
}

func addressOf(a net.Addr) netip.AddrPort {
	address, _ := netip.ParseAddrPort(a.String()) // it is a TCP socket's
	return address
}

func serve(ctx context.Context, conn net.Conn, own id) {
	ctx, cancel := context.WithTimeout(ctx, attempt*3/4) // the caller must get the response
	defer cancel()
	defer func() { _ = conn.Close() }()
	keep := context.AfterFunc(ctx, func() { _ = conn.SetReadDeadline(time.Now()) })
	defer keep()
	var g greeting
	if binary.Read(conn, binary.BigEndian, &g) != nil || g.To != own {
		return
	}
	response := byte(connected)
	back := netip.AddrPortFrom(addressOf(conn.RemoteAddr()).Addr(), g.Port)
	if g.Port != 0 && call(ctx, addressOf(conn.LocalAddr()).Addr().String(), back.String(), greeting{To: g.From}) != nil {
		response = noWayBack
	}
	_, _ = conn.Write([]byte{response}) // the caller reports a failure
}

func call(ctx context.Context, from, to string, g greeting) error {
	ctx, cancel := context.WithTimeout(ctx, attempt)
	defer cancel()
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
	conn, err := dialer.DialContext(ctx, "tcp", to)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	keep := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Now()) })
	defer keep()
	if err := binary.Write(conn, binary.BigEndian, g); err != nil {
		return err
	}
	var response [1]byte
	_, err = io.ReadFull(conn, response[:])
	switch {
	case response[0] == connected:
		return nil
	case response[0] == noWayBack:
		return errNoWayBack
	case err == nil || errors.Is(err, io.EOF):
		return errStranger
	}
	return err
}

// Check connects from the first host to the others. Its error describes the first rank that it
// cannot reach. A host without a CheckPort, which an older runner reports, is not checked.
func Check(ctx context.Context, hosts []*skerryv1.RankHost) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	failures := make([]error, len(hosts))
	var checks sync.WaitGroup
	for rank, host := range hosts {
		if rank > 0 && host.GetCheckPort() != 0 {
			checks.Go(func() { failures[rank] = check(ctx, hosts[0], host) })
		}
	}
	checks.Wait()
	for rank, err := range failures {
		if op, ok := errors.AsType[*net.OpError](err); ok {
			err = op.Err
		}
		if err != nil {
			return fmt.Errorf("%s and %s cannot connect to each other: %w", describe(0, hosts[0]), describe(rank, hosts[rank]), err)
		}
	}
	return nil
}

// check returns the first failure, because the last attempt is cut short.
func check(ctx context.Context, from, to *skerryv1.RankHost) (first error) {
	address := net.JoinHostPort(to.GetAddress(), fmt.Sprint(to.GetCheckPort()))
	for {
		err := call(ctx, from.GetAddress(), address, greeting{To: idOf(to), From: idOf(from), Port: uint16(from.GetCheckPort())})
		if err == nil {
			return nil
		}
		if first == nil {
			first = err
		}
		if pause.For(ctx, 200*time.Millisecond); ctx.Err() != nil {
			return first
		}
	}
}

func describe(rank int, h *skerryv1.RankHost) string {
	return fmt.Sprintf("rank %d (%s, %s on %s)", rank, h.GetRunner(), h.GetAddress(), h.GetInterface())
}
