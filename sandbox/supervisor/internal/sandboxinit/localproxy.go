package sandboxinit

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"io"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/base/tcpend"
)

// localProxy serves the proxy requests for an instance's own names and those of its group. Programs
// send them because no_proxy cannot list a name that is added later. It connects only where the
// client itself could, so it enforces nothing.
type localProxy struct {
	inGroup atomic.Bool
	// hostPorts are the ports of the host's loopback that the policy opens.
	hostPorts []int
}

// proxyRequest is the first line of a request to a proxy.
type proxyRequest struct {
	host string
	port int
	// line is what the server gets. It is empty for CONNECT.
	line string
}

const maxLocalHead = 1 << 20

// serve returns false, with nothing taken from r, if the request is the gateway's.
func (l *localProxy) serve(client *os.File, r *bufio.Reader) bool {
	q, ok := parseProxyLine(peekLine(r))
	if !ok {
		return false
	}
	literal, _ := netip.ParseAddr(q.host)
	mayBeHost := q.host == "localhost" || literal.IsLoopback()
	if mayBeHost && slices.Contains(l.hostPorts, q.port) {
		return false
	}
	addresses, local := localAddresses(q.host, l.inGroup.Load())
	for _, address := range addresses {
		if server, err := dialAddress(address, q.port); err == nil {
			relayLocal(client, r, server, q)
			return true
		}
	}
	if !local || mayBeHost {
		return false
	}
	reset(client) // curl would take an error page for a server that is up
	return true
}

// peekLine returns "" for a line that does not fit in the buffer.
func peekLine(r *bufio.Reader) string {
	for {
		if _, err := r.Peek(r.Buffered() + 1); err != nil {
			return ""
		}
		buffered, _ := r.Peek(r.Buffered())
		if line, _, complete := bytes.Cut(buffered, []byte("\n")); complete {
			return string(line)
		}
	}
}

func parseProxyLine(line string) (q proxyRequest, ok bool) {
	parts := strings.Fields(line)
	if len(parts) != 3 {
		return q, false
	}
	authority := parts[1]
	if parts[0] != "CONNECT" {
		if authority, ok = strings.CutPrefix(authority, "http://"); !ok {
			return q, false
		}
		end := strings.IndexAny(authority+"/", "/?")
		q.line = parts[0] + " /" + strings.TrimPrefix(authority[end:], "/") + " " + parts[2] + "\r\n"
		authority = authority[strings.LastIndexByte(authority[:end], '@')+1 : end]
	}
	digits := ""
	if colon := strings.LastIndexByte(authority, ':'); colon > strings.LastIndexByte(authority, ']') {
		authority, digits = authority[:colon], authority[colon+1:]
	}
	port, err := strconv.ParseUint(cmp.Or(digits, "80"), 10, 16)
	q.host, q.port = strings.ToLower(strings.TrimSuffix(strings.Trim(authority, "[]"), ".")), int(port)
	return q, err == nil && q.host != ""
}

func dialAddress(address netip.Addr, port int) (*os.File, error) {
	if address.Is4() {
		return dial(unix.AF_INET, &unix.SockaddrInet4{Addr: address.As4(), Port: port})
	}
	return dial(unix.AF_INET6, &unix.SockaddrInet6{Addr: address.As16(), Port: port})
}

// relayLocal closes server.
func relayLocal(client *os.File, r *bufio.Reader, server *os.File, q proxyRequest) {
	defer server.Close()
	withFD(server, func(fd int) { _ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NODELAY, 1) })
	_, fields, err := readHead(r)
	if err != nil {
		return
	}
	data := tcpend.New(server)
	response := resetting{data, client}
	if q.line == "" {
		established := strings.NewReader("HTTP/1.1 200 Connection established\r\n\r\n")
		relay(side{client, r, client}, side{server, io.MultiReader(established, response), data})
		return
	}
	upgrade := slices.ContainsFunc(fields, func(field string) bool { return fieldName(field) == "upgrade" })
	head := strings.NewReader(joinHead(q.line, fields, upgrade))
	relay(side{client, io.MultiReader(head, r), client}, side{server, &lastResponse{from: bufio.NewReader(response)}, data})
}

// resetting reads from a server. It passes a reset on, so that the client does not take a part of a response for the whole.
type resetting struct {
	server *tcpend.Conn
	client *os.File
}

func (r resetting) Read(b []byte) (int, error) {
	n, err := r.server.Read(b)
	if errors.Is(err, unix.ECONNRESET) {
		reset(r.client)
		r.client.Close()
	}
	return n, err
}

// lastResponse makes a response end its connection, on which the client could otherwise ask for another host.
type lastResponse struct {
	from  *bufio.Reader
	head  strings.Reader
	final bool
}

func (l *lastResponse) Read(b []byte) (int, error) {
	if l.head.Len() == 0 && !l.final {
		if start, _ := l.from.Peek(len("HTTP/")); string(start) != "HTTP/" {
			l.final = true
			return l.from.Read(b)
		}
		line, fields, err := readHead(l.from)
		if err != nil {
			return 0, err
		}
		_, status, _ := strings.Cut(line, " ")
		interim := strings.HasPrefix(status, "1")
		l.final = !interim || strings.HasPrefix(status, "101")
		l.head.Reset(joinHead(line, fields, interim))
	}
	if l.head.Len() > 0 {
		return l.head.Read(b)
	}
	return l.from.Read(b)
}

// readHead returns lines with their ends.
func readHead(r *bufio.Reader) (first string, fields []string, err error) {
	var line []byte
	for range maxLocalHead {
		b, err := r.ReadByte()
		if err != nil {
			return "", nil, err
		}
		line = append(line, b)
		switch {
		case b != '\n':
			continue
		case first == "":
			first = string(line)
		case len(bytes.TrimSpace(line)) == 0:
			return first, fields, nil
		default:
			fields = append(fields, string(line))
		}
		line = line[:0]
	}
	return "", nil, bufio.ErrTooLong
}

// joinHead sets "Connection: close", unless the connection continues.
func joinHead(first string, fields []string, continues bool) string {
	fields = slices.DeleteFunc(fields, func(field string) bool {
		name := fieldName(field)
		return name == "proxy-connection" || name == "connection" && !continues
	})
	if !continues {
		fields = append(fields, "Connection: close\r\n")
	}
	return first + strings.Join(fields, "") + "\r\n"
}

func fieldName(field string) string {
	name, _, _ := strings.Cut(field, ":")
	return strings.ToLower(name)
}

// reset makes the socket's Close abort its connection.
func reset(socket *os.File) {
	withFD(socket, func(fd int) { _ = unix.SetsockoptLinger(fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1}) })
}

func withFD(f *os.File, use func(fd int)) {
	if raw, err := f.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { use(int(fd)) })
	}
}
