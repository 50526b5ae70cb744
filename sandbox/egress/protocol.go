package egress

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"io"
	"net"
	"slices"
	"syscall"
	"time"

	"skerry.internal/internal/base/lazyre"
	"skerry.internal/internal/base/tcpend"
)

// briefPatience is the wait for a client that may itself be waiting for the server.
const briefPatience = 250 * time.Millisecond

// dialled is a connection that was made before the client's protocol was known, or why there is none.
type dialled struct {
	server net.Conn
	err    error
}

// serveDirect serves a connection that the client made to the target itself. Its first bytes decide
// which request to the proxy it stands for.
func (x *exchange) serveDirect(client bufferedConn, t target) {
	defer x.audit()
	x.method, x.target = methodTCP, t.String()
	// Until one side speaks, the connection can be idle. If the daemon dies then, the client must not get an end of file.
	setLinger(0, client)
	patience := headTimeout
	switch {
	case x.check(t) != nil:
		patience = briefPatience
	case t.webPort():
	case x.viaUpstream(t) && speaks(client, briefPatience): // an upstream proxy gets no CONNECT for plain HTTP
	default:
		var release func()
		patience, release = x.dialEarly(client, t)
		defer release()
	}
	x.activity.Established()
	q, err := x.recognize(client, t, patience)
	x.activity.Sent()
	setLinger(-1, client)
	_ = client.SetReadDeadline(time.Time{})
	if err != nil {
		x.refuse(client, cmp.Or(x.check(t), refusalOf(err)))
		return
	}
	x.serve(client, q)
}

func speaks(client bufferedConn, within time.Duration) bool {
	_ = client.SetReadDeadline(time.Now().Add(within))
	_, err := client.r.Peek(1)
	return err == nil
}

// dialEarly connects to a server that may speak first. It returns how much longer to wait for the client.
func (x *exchange) dialEarly(client bufferedConn, t target) (patience time.Duration, release func()) {
	server, err := x.reach(&request{target: t, tunnel: true})
	x.early = &dialled{err: err}
	switch {
	case err != nil && x.viaUpstream(t): // a proxy may refuse CONNECT, but serve HTTP
		return headTimeout, func() {}
	case err != nil:
		return briefPatience, func() {}
	}
	x.activity.Established()
	x.early.server, x.early.err = awaitSpeaker(client, server, min(max(x.policy.IdleTimeout, headTimeout), x.policy.MaxDuration))
	return 0, func() { _ = server.Close() }
}

// awaitSpeaker waits until either side has sent something, and passes nothing on. It returns the server,
// or its reset, which no later read would report.
func awaitSpeaker(client bufferedConn, server net.Conn, limit time.Duration) (net.Conn, error) {
	buffered := bufferedConn{server, bufio.NewReaderSize(server, 16)}
	_ = client.SetReadDeadline(time.Now().Add(limit))
	done := make(chan error, 1)
	go func() {
		_, err := buffered.r.Peek(1)
		_ = client.SetReadDeadline(time.Now())
		done <- err
	}()
	_, _ = client.r.Peek(1)
	_ = server.SetReadDeadline(time.Now())
	if err := <-done; errors.Is(err, syscall.ECONNRESET) {
		return nil, err
	}
	_ = server.SetReadDeadline(time.Time{})
	return buffered, nil
}

var (
	requestStart = lazyre.New(`^[A-Z]+( (/[^\n]*)?)?$`)
	requestLine  = lazyre.New(`^[\r\n]*[^\n\x00]* HTTP/1\.\d\r?\n`)
)

// recognize waits up to patience for the client's first byte.
func (x *exchange) recognize(client bufferedConn, t target, patience time.Duration) (*request, error) {
	var first []byte
	spoke := speaks(client, patience)
	_ = client.SetReadDeadline(time.Now().Add(headTimeout))
	var err error
	for spoke && err == nil {
		first, _ = client.r.Peek(client.r.Buffered())
		if !undecided(first) {
			break
		}
		first, err = client.r.Peek(len(first) + 1)
	}
	named := x.policy.namesPort(t)
	stream := !t.webPort() || named && bytes.HasPrefix(first, []byte("SSH-"))
	switch {
	case startsTLS(first):
		return &request{target: t, tunnel: true}, nil
	case stream && !requestLine.MatchString(string(first)) && !errors.Is(err, bufio.ErrBufferFull):
		return &request{target: t, tunnel: true, stream: true}, nil
	case !stream && !requestLine.MatchString(string(first)) && !requestStart.MatchString(string(first)):
		return nil, deny(reasonNotTLS, "this port carries only HTTP and TLS")
	}
	x.method, x.mute = methodHTTP, false
	q, err := readRequestTo(client.r, &t)
	if err == nil {
		q.websocket = named && !x.viaUpstream(t) && q.asksForWebSocket()
	}
	return q, err
}

// undecided reports whether more must follow the first bytes of a TLS record or an HTTP request.
func undecided(first []byte) bool {
	return len(first) == 1 && isRecordType(first[0]) || bytes.IndexByte(first, '/') > 0 && requestStart.MatchString(string(first))
}

func isRecordType(b byte) bool { return b >= 20 && b <= 24 }

func startsTLS(first []byte) bool { return len(first) > 1 && isRecordType(first[0]) && first[1] == 3 }

// webPort reports whether unrelated sites commonly share the target's address and port.
func (t target) webPort() bool { return t.port == portHTTP || t.port == portHTTPS }

// namesPort reports whether one of the operator's rules for the target spells out its port.
func (p *Policy) namesPort(t target) bool {
	return slices.ContainsFunc(cmp.Or(p.Narrows, p).Allow, func(r Rule) bool {
		return r.port == t.port && (r.host == anyHost || r.allows(t))
	})
}

// stream carries a protocol that the gateway does not know. Such a protocol may take the end of the
// connection for the end of its data, so any other end is a reset, also when the daemon dies.
func (x *exchange) stream(from, to *flowConn) {
	client, server := from.Conn, to.Conn
	setLinger(0, client, server)
	from.Conn, to.Conn = &streamGuard{Conn: newStreamConn(client)}, newStreamConn(server)
	err := join(from, to, func() error { return nil })
	if err == nil {
		setLinger(-1, client, server)
	}
	x.ended(err)
}

// streamConn is a net.Conn that does not take a reset for an end of file.
type streamConn struct {
	net.Conn
	data *tcpend.Conn
}

func newStreamConn(c net.Conn) streamConn { return streamConn{c, tcpend.New(c)} }

func (c streamConn) Read(b []byte) (int, error)         { return c.data.Read(b) }
func (c streamConn) Write(b []byte) (int, error)        { return c.data.Write(b) }
func (c streamConn) SetWriteDeadline(t time.Time) error { return c.data.SetWriteDeadline(t) }
func (c streamConn) CloseWrite() error                  { return closeWrite(c.Conn) }

// setLinger is that of net.TCPConn, for connections that wrap one.
func setLinger(seconds int, conns ...net.Conn) {
	for _, conn := range conns {
		switch c := conn.(type) {
		case bufferedConn:
			setLinger(seconds, c.Conn)
		case interface{ SetLinger(int) error }:
			_ = c.SetLinger(seconds)
		}
	}
}

// streamGuard ends a stream that turns out to start with an HTTP/1 request or a TLS record. A client
// could otherwise avoid their checks by sending its first bytes late, or in pieces.
type streamGuard struct {
	net.Conn
	// tail has the last bytes of the first line, and count is how many were read.
	tail  []byte
	count int
	done  bool
}

func (g *streamGuard) Read(b []byte) (int, error) {
	const version = "HTTP/1"
	n, err := g.Conn.Read(b)
	for _, c := range b[:n] {
		if g.done {
			break
		}
		g.count++
		if len(g.tail) == 0 && (c == '\r' || c == '\n' || c == ' ' || c == '\t') {
			continue
		}
		g.tail = append(g.tail[max(len(g.tail)-len(version)+1, 0):], c)
		if bytes.EqualFold(g.tail, []byte(version)) || g.count == 2 && startsTLS(g.tail) {
			return 0, deny(reasonMalformed, "the connection did not start as HTTP or TLS, but continues as one of them")
		}
		g.done = c == '\n' || c == 0
	}
	return n, err
}

func (g *streamGuard) CloseWrite() error { return closeWrite(g.Conn) }

// grant tells a proxy's client that its tunnel is open.
func (x *exchange) grant(client io.Writer) error {
	if x.mute {
		return nil
	}
	_, err := io.WriteString(client, established)
	return err
}
