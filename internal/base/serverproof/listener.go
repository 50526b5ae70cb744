package serverproof

import (
	"bufio"
	"crypto/tls"
	"net"
	"sync"
)

// handshakeRecord is the first byte of TLS. No HTTP request starts with it.
const handshakeRecord = 0x16

// Listener returns a listener that also accepts TLS. Its connections look the same either way.
func (i Identity) Listener(plain net.Listener) net.Listener {
	return listener{plain, &tls.Config{Certificates: []tls.Certificate{i.pair}, MinVersion: tls.VersionTLS13,
		SessionTicketsDisabled: true, DynamicRecordSizingDisabled: true}}
}

type listener struct {
	net.Listener
	config *tls.Config
}

// Accept implements net.Listener.
func (l listener) Accept() (net.Conn, error) {
	raw, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &eitherConn{Conn: raw, stream: sync.OnceValue(func() net.Conn { return l.choose(raw) })}, nil
}

// choose waits for the first byte, within the deadline that the server has set.
func (l listener) choose(raw net.Conn) net.Conn {
	const smallest = 16 // larger reads bypass the buffer
	conn := peekedConn{raw, bufio.NewReaderSize(raw, smallest)}
	if first, err := conn.reader.Peek(1); err == nil && first[0] == handshakeRecord {
		return tls.Server(conn, l.config)
	}
	return conn
}

// eitherConn finds its protocol when it is first used, so that a silent client does not block Accept.
type eitherConn struct {
	net.Conn
	stream func() net.Conn
}

func (c *eitherConn) Read(p []byte) (int, error)  { return c.stream().Read(p) }
func (c *eitherConn) Write(p []byte) (int, error) { return c.stream().Write(p) }

// CloseWrite lets net/http deliver a response to a client that is still sending.
func (c *eitherConn) CloseWrite() error {
	if tcp, ok := c.Conn.(*net.TCPConn); ok {
		return tcp.CloseWrite()
	}
	return nil
}

type peekedConn struct {
	net.Conn
	reader *bufio.Reader
}

func (c peekedConn) Read(p []byte) (int, error) { return c.reader.Read(p) }
