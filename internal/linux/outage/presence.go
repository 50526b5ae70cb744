package outage

import (
	"encoding/binary"
	"errors"
	"net/netip"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// sendLimit keeps a supervisor that is stopped from blocking the daemon.
const sendLimit = time.Second

// ErrUnsupported is returned for the supervisor of an earlier release.
var ErrUnsupported = errors.New("the supervisor cannot stand in for the daemon")

// Presence is the daemon's end of the connection. Closing it begins an outage.
type Presence struct{ conn *os.File }

// Request is one that has waited for this daemon.
type Request struct {
	Kind Kind
	// Conn is nil for a Lookup, which has the other fields. The receiver closes it.
	Conn   *os.File
	Client netip.AddrPort
	Query  []byte
}

// Attend takes over a new connection to a supervisor, and returns the requests that wait.
// It returns io.EOF if the supervisor has closed the connection.
func Attend(conn *os.File) (_ *Presence, waiting []Request, err error) {
	for buf := make([]byte, maxMessage); err == nil; {
		var m message
		switch m, err = receive(conn, buf); {
		case err != nil:
		case m.kind == msgDone:
			return &Presence{conn}, waiting, nil
		case m.file >= 0:
			waiting = append(waiting, Request{Kind: m.kind, Conn: os.NewFile(uintptr(m.file), "request")})
		case m.kind == Lookup && len(m.data) > addressSize:
			client := netip.AddrPortFrom(netip.AddrFrom4([4]byte(m.data)), binary.BigEndian.Uint16(m.data[4:]))
			waiting = append(waiting, Request{Kind: Lookup, Client: client, Query: slices.Clone(m.data[addressSize:])})
		case m.kind != Proxy && m.kind != Direct && m.kind != HostPort: // those have lost their descriptor at the daemon's limit
			err = ErrUnsupported
		}
	}
	for _, q := range waiting {
		_ = q.Conn.Close()
	}
	_ = conn.Close()
	return nil, nil, err
}

func (p *Presence) send(m message) error {
	_ = p.conn.SetWriteDeadline(time.Now().Add(sendLimit)) // the send reports a closed connection
	return send(p.conn, m)
}

// Share passes the listener of Proxy or Lease.
func (p *Presence) Share(kind Kind, listener syscall.Conn) (failure error) {
	raw, err := listener.SyscallConn()
	if err != nil {
		return err
	}
	err = raw.Control(func(fd uintptr) { failure = p.send(message{kind: kind, file: int(fd)}) })
	return errors.Join(err, failure)
}

// Allow names the hosts that the policy allows, as NAME, *.SUFFIX or *. Too many stand for all.
func (p *Presence) Allow(hosts []string) error {
	text := strings.Join(hosts, " ")
	if len(text) >= maxMessage {
		text = "*"
	}
	return p.send(message{kind: msgHosts, data: []byte(text), file: -1})
}

// SetUse reports the state of the sandbox's connections.
func (p *Presence) SetUse(use Use) error { return p.send(message{kind: Kind(use), file: -1}) }

// Close leaves the sandbox to its supervisor.
func (p *Presence) Close() error {
	if raw, err := p.conn.SyscallConn(); err == nil { // a new child has a copy of the descriptor until its exec
		_ = raw.Control(func(fd uintptr) { _ = unix.Shutdown(int(fd), unix.SHUT_RDWR) }) // Close reports a closed file
	}
	return p.conn.Close()
}
