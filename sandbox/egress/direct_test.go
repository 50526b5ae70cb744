package egress

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"

	"skerry.internal/internal/linux/sandboxnet"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/sandbox/supervisor"
)

func (f *fixture) router(peers ...sandboxnet.Peer) *router {
	f.Gateway.mu.Lock()
	defer f.Gateway.mu.Unlock()
	return &router{s: f.sessions["ex_1"], ctx: f.sessions["ex_1"].ctx, peers: func() []sandboxnet.Peer { return peers }}
}

// caught is a listener of the router, with one connection.
type caught struct {
	net.Listener
	to       netip.AddrPort
	accepted bool
}

type caughtConn struct {
	*net.TCPConn
	to netip.AddrPort
}

func (c caughtConn) LocalAddr() net.Addr { return net.TCPAddrFromAddrPort(c.to) }

func (l *caught) Accept() (net.Conn, error) {
	if l.accepted {
		return nil, net.ErrClosed
	}
	l.accepted = true
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return caughtConn{c.(*net.TCPConn), l.to}, nil
}

// dialDirect connects as a client that has the name's address, perhaps from before a change of the filter.
func (f *fixture) dialDirect(t testing.TB, to target, first string) (net.Conn, error) {
	r := f.router()
	if to.host != "" {
		to.addr = r.s.names.address(to.host)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	defer l.Close()
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		return nil, err
	}
	_ = c.SetDeadline(waittest.Deadline(t))
	_, err = io.WriteString(c, first)
	r.s.accept(&caught{Listener: l, to: netip.AddrPortFrom(to.addr, to.port)}, r.entrance())
	return c, err
}

func (f *fixture) connectTo(t *testing.T, hostPort, first string) net.Conn {
	t.Helper()
	to, err := parseTarget(hostPort, 0)
	if err != nil {
		t.Fatal(err)
	}
	c, err := f.dialDirect(t, to, first)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// bypassProxy returns a directory whose socket turns each proxy request into a direct connection.
func (f *fixture) bypassProxy(t testing.TB) string {
	dir := filepath.Join(t.TempDir(), "bypass")
	l, err := listen(dir, testSocket, os.Getgid())
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			wg.Go(func() {
				if err := f.bypass(t, c); err != nil {
					t.Error(err)
				}
			})
		}
	})
	t.Cleanup(func() { l.Close(); f.Close(); wg.Wait() })
	return dir
}

func (f *fixture) bypass(t testing.TB, client net.Conn) error {
	defer client.Close()
	r := bufio.NewReader(client)
	head, err := readHead(r)
	if err != nil {
		return err
	}
	var q request
	line, fields, _ := strings.Cut(head, "\r\n")
	if err := q.parseLine(line); err != nil {
		return err
	}
	first := q.method + " " + q.uri + " HTTP/1.1\r\n" + fields + "\r\n"
	if q.tunnel {
		first = ""
		_, _ = io.WriteString(client, established)
	}
	server, err := f.dialDirect(t, q.target, first)
	if err != nil {
		return err
	}
	defer server.Close()
	go func() {
		_, _ = io.Copy(onlyWriter{server}, onlyReader{r})
		_ = closeWrite(server)
	}()
	_, _ = io.Copy(onlyWriter{client}, onlyReader{server})
	return nil
}

// The proxy's tests pass for direct connections. Those that read a refusal of CONNECT have no
// direct form; TestI7DirectDenials has their cases.
//
//skerry:test slow
func TestDirectPath(t *testing.T) {
	for _, test := range []func(*testing.T){
		TestPlainRequest, TestNoSecondRequestOnAConnection, TestBodies, TestAnswerCutOff, TestHostileServers, TestTunnel,
		TestTunnelChecksTheServerName, TestSecondHelloIsCheckedToo, TestHandshakeWithRetry, TestI7Rebinding, TestI7RedirectIsNotFollowed,
		TestListedAddress, TestSilentServerTimesOut, TestI7OwnPublicAddress, TestAnyName, TestStarRuleKeepsTheAddressChecks, TestSiteAddresses, TestSiteHosts,
		TestTheGatewayAddsCredentials, TestACredentialThatCannotBeHad, TestAllowedRequestsDoNotHideDenials, TestByteLimits, TestSlowClients,
		TestAuditFlood, TestMetricsHaveFewLabels, TestLastRecordIsCounted, TestCredentialsOverHTTPS, TestAHeaderWithoutTLSLeavesTunnelsAlone,
		TestStreamsInATerminatedTunnel, TestAnEarlyResponseToAChunkedBodyEndsTheTunnel, TestLimitsOfATerminatedTunnel,
		TestATerminatedTunnelUsesTheUpstreamProxy, TestUpdateClosesOnlyWhatItNoLongerAllows, TestByteCountsStartAgainAfterTheirPeriod,
	} {
		_, name, _ := strings.Cut(runtime.FuncForPC(reflect.ValueOf(test).Pointer()).Name(), ".Test")
		t.Run(name, test)
	}
}

func wantReset(t *testing.T, c net.Conn) {
	t.Helper()
	if got, err := io.ReadAll(c); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("got %.80q and %v, want a reset", got, err)
	}
}

func TestI7DirectDenials(t *testing.T) {
	answers := map[string][]string{"private.example": {"10.0.0.1"}, "mixed.example": {publicAddr + " 10.0.0.1"}, "loop.example": {"127.0.0.1"}}
	for to, reason := range map[string]string{
		"evil.example:443": reasonNotAllowed, "apex.example:80": reasonNotAllowed, "apex.example:22": reasonNotAllowed, "wild.example:443": reasonNotAllowed,
		"a.wild.example:22": reasonNotAllowed, "private.example:443": reasonSpecial, "mixed.example:22": reasonSpecial, "loop.example:22": reasonSpecial,
		"10.0.0.9:80": reasonAddress, "198.19.0.7:443": reasonAddress, "172.27.83.1:443": reasonAddress, "a.wild.example:443": reasonResolve,
	} {
		for kind, first := range map[string]string{methodHTTP: "GET / HTTP/1.1\r\nHost: " + to + "\r\n\r\n", methodTunnel: string(clientHello(t, "a.example")), methodTCP: "SSH-2.0-x\r\n"} {
			t.Run(to+" "+kind, func(t *testing.T) {
				f := newFixture(t, nil, answers, nil, "apex.example:443", "*.wild.example:443", "10.0.0.9:8080", "private.example:443", "mixed.example:22", "loop.example:22")
				c := f.connectTo(t, to, first)
				if kind != methodHTTP {
					wantReset(t, c)
				} else if got, _ := io.ReadAll(c); !strings.Contains(string(got), "reason="+reason+";") {
					t.Errorf("response: %s", got)
				}
				f.log.await(t, "method="+kind, "target="+to, "reason="+reason)
				if d := f.dialled(); d != "" {
					t.Errorf("connected to %s", d)
				}
			})
		}
	}
	f := newTerminated(t, func(http.ResponseWriter, *http.Request) { t.Error("the server got a request") }, func(_ *Config, p *Policy, _ string) { p.Headers[0].CAFile = "" })
	if tls.Client(f.connectTo(t, "a.example:443", ""), &tls.Config{ServerName: "a.example", RootCAs: f.sandbox}).Handshake() == nil {
		t.Error("a server that cannot be verified was accepted")
	}
	f.log.await(t, "reason="+reasonCertificate)
}

// newStreams has a server at every port of a.example.
func newStreams(t *testing.T, change func(*Config, *Policy), serve func(net.Conn), rules ...string) *fixture {
	server := raw(t, serve)
	return newFixture(t, change, map[string][]string{"a.example": {publicAddr}},
		map[string]string{publicAddr + ":80": server, publicAddr + ":443": server, publicAddr + ":5432": server}, rules...)
}

func echo(c net.Conn) { _, _ = io.Copy(onlyWriter{c}, onlyReader{c}) }

func wantRead(t *testing.T, c net.Conn, want string) {
	t.Helper()
	got := make([]byte, len(want))
	if _, err := io.ReadFull(c, got); err != nil || string(got) != want {
		t.Fatalf("read %q, %v; want %q", got, err, want)
	}
}

func TestOtherProtocolsNeedTheirPort(t *testing.T) {
	for _, c := range []struct{ rule, port, first, reason string }{
		{"a.example:5432", "5432", "\x00\x00\x00\x08\x04\xd2\x16/", ""},
		{"a.example:5432", "5432", "GET key\r\n", ""},
		{"a.example:5432", "5432", "ruok", ""},
		{"a.example:5432", "5432", "\x16\x01\x00\x00\x07\x01", ""}, // MongoDB starts with a length
		{"a.example:5432", "5432", "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", ""},
		{"*:5432", "5432", "PING\r\n", ""},
		{"a.example:443", "443", "SSH-2.0-x\r\n", ""},
		{"a.example", "443", "SSH-2.0-x\r\n", reasonNotTLS},
		{"*", "80", "SSH-2.0-x\r\n", reasonNotTLS},
		{"a.example:443", "443", "\x16\x01\x00\x00\x07\x01", reasonNotTLS},
		{"a.example:80", "80", "SSH-2.0 / HTTP/1.1\r\nHost: b.example\r\n\r\n", reasonMalformed},
		{"a.example:5432", "5432", "GET / HTTP/1.1\r\nHost: b.example\r\n\r\n", reasonMalformed},
		{"a.example:5432", "5432", "\r\nGET / HTTP/1.1\nHost: b.example\n\n", reasonMalformed},
		{"a.example:5432", "5432", "GET http://b.example/ HTTP/1.1\r\nHost: b.example\r\n\r\n", reasonHost},
		{"a.example:5432", "5432", "CONNECT a.example:5432 HTTP/1.1\r\n\r\n", reasonHost},
		{"a.example:5432", "5432", string(clientHello(t, "b.example")), reasonSNI},
		{"a.example:5432", "5432", "\x15\x03\x01\x00\x02\x01\x5a" + string(clientHello(t, "b.example")), reasonNotTLS},
	} {
		t.Run(fmt.Sprintf("%s %.9q", c.rule, c.first), func(t *testing.T) {
			f := newStreams(t, nil, echo, c.rule)
			conn := f.connectTo(t, "a.example:"+c.port, c.first)
			if c.reason != "" {
				f.log.await(t, "reason="+c.reason, "bytes_up=0 ")
				return
			}
			wantRead(t, conn, c.first)
			_ = closeWrite(conn)
			if rest, err := io.ReadAll(conn); err != nil || len(rest) > 0 {
				t.Errorf("at the end: %q, %v", rest, err)
			}
			f.log.await(t, "method=tcp", "decision=allow", fmt.Sprintf("bytes_down=%d ", len(c.first)))
		})
	}
}

func TestAFilterDoesNotNameAPort(t *testing.T) {
	f := newStreams(t, func(_ *Config, p *Policy) { p.Narrows = &Policy{Allow: mustRules(t, "a.example")} }, echo, "a.example:443")
	wantReset(t, f.connectTo(t, "a.example:443", "SSH-2.0-x\r\n"))
}

func TestARequestInPiecesIsNoStream(t *testing.T) {
	f := newStreams(t, nil, echo, "a.example:5432")
	c := f.connectTo(t, "a.example:5432", "G")
	wantRead(t, c, "G")
	fmt.Fprint(c, "ET / HT")
	wantRead(t, c, "ET / HT")
	fmt.Fprint(c, "TP/1.1\r\nHost: b.example\r\n\r\n")
	wantReset(t, c)
	f.log.await(t, "decision=deny", "bytes_up=8 ")
}

func TestAStreamThatIsCutOffIsReset(t *testing.T) {
	for reason, cut := range map[string]func(*fixture, net.Conn){
		reasonNotAllowed: func(f *fixture, _ net.Conn) { f.Update("ex_1", &Policy{}) },
		reasonBytes:      func(_ *fixture, c net.Conn) { _, _ = c.Write(make([]byte, 2000)) },
		reasonBroken:     func(f *fixture, _ net.Conn) { f.Close() },
	} {
		t.Run(reason, func(t *testing.T) {
			f := newStreams(t, func(_ *Config, p *Policy) { p.MaxBytesDown, p.MaxConnections = 1000, 1 }, func(c net.Conn) {
				fmt.Fprint(c, "the server speaks first")
				echo(c)
			}, "a.example:5432")
			c := f.connectTo(t, "a.example:5432", "")
			wantRead(t, c, "the server speaks first")
			wantReset(t, f.connectTo(t, "a.example:5432", ""))
			f.log.await(t, "reason="+reasonConns)
			cut(f, c)
			wantReset(t, c)
			f.log.await(t, "method=tcp", "reason="+reason)
		})
	}
}

func TestDirectConnectionsUseTheUpstreamProxy(t *testing.T) {
	for server, c := range map[string]struct{ first, response, asked string }{
		raw(t, echo):  {"PING\r\n", "PING\r\n", "CONNECT a.example:5432"},
		web(t, hello): {"GET /x HTTP/1.1\r\nHost: a.example:5432\r\n\r\n", "HTTP/1.1 200", "GET http://a.example:5432/x"},
	} {
		var upstream proxy
		address := upstream.start(t, server)
		f := newFixture(t, func(c *Config, _ *Policy) { c.Upstream, _ = ParseUpstream("http://"+address, nil, "") }, nil, nil, "a.example:5432")
		wantRead(t, f.connectTo(t, "a.example:5432", c.first), c.response)
		if !strings.HasPrefix(upstream.last(), c.asked) {
			t.Errorf("the proxy got %q, want %q", upstream.last(), c.asked)
		}
	}
}

func TestAWebSocketNeedsItsPort(t *testing.T) {
	const switched = "HTTP/1.1 101 Switching Protocols\r\n" + upgradeFields + "\r\n"
	serve := func(c net.Conn) {
		r := bufio.NewReader(c)
		if q, err := http.ReadRequest(r); err != nil || q.Header.Get("Upgrade") == "" || q.URL.Path != "/socket" {
			fmt.Fprint(c, "HTTP/1.1 426 No\r\nContent-Length: 0\r\n\r\n")
			return
		}
		fmt.Fprint(c, switched)
		echo(bufferedConn{c, r})
	}
	for _, c := range [][3]string{{"a.example:80", "/socket", switched + "frame"}, {"a.example:80", "/page", "HTTP/1.1 426 Upgrade"}, {"a.example", "/socket", "HTTP/1.1 426 Upgrade"}} {
		f := newStreams(t, nil, serve, c[0])
		wantRead(t, f.connectTo(t, "a.example:80", "GET "+c[1]+" HTTP/1.1\r\nHost: a.example\r\n"+upgradeFields+"\r\nframe"), c[2])
	}
}

// Programs that ignore the proxy variables work in a real sandbox, and find no other way out.
func TestToolsInASandboxWithARouter(t *testing.T) {
	b := newBox(t)
	server, closed := web(t, hello), web(t, func(http.ResponseWriter, *http.Request) { t.Error("a server outside the policy was reached") })
	f := newFixture(t, nil, map[string][]string{"a.example": {publicAddr}},
		map[string]string{publicAddr + ":80": server, "192.0.2.7:8080": server, publicAddr + ":22": raw(t, echo)}, "a.example", "a.example:22", "192.0.2.7:8080")
	b.link = f.cfg.Policies["test"].Link()
	b.link.Routed = true
	b.started = func(h *supervisor.Handle) {
		f.ServeRouter("ex_box", withoutRawSockets(t, h), func() []sandboxnet.Peer { return nil })
	}
	_, closedPort, _ := net.SplitHostPort(closed)
	stdout, stderr := b.run(t, f.openBox(t, "ex_box"), nil, "python3", "-c", `
import errno, http.client, socket, sys
own = [socket.create_server(("0.0.0.0", 8080))]
for host in "192.0.2.7:8080", "a.example":
    c = http.client.HTTPConnection(host); c.request("GET", "/x"); print(c.getresponse().read().decode())
s = socket.create_connection(("a.example", 22)); s.sendall(b"SSH-2.0\n"); print(s.recv(99), socket.gethostbyaddr(s.getpeername()[0])[0])
for to in ("b.example", 80), ("a.example", 25), ("192.0.2.8", 80), ("172.27.83.1", int(sys.argv[1])), ("127.0.0.1", int(sys.argv[1])):
    try: socket.create_connection(to); print("connected to", to)
    except OSError as e: print(errno.errorcode.get(e.errno, e.strerror))
print([name for _, name in socket.if_nameindex()])
`, closedPort)
	want := "host=192.0.2.7:8080 uri=/x\nhost=a.example uri=/x\nb'SSH-2.0\\n' a.example\nName or service not known\nECONNREFUSED\nENETUNREACH\nECONNREFUSED\nECONNREFUSED\n['lo', 'eth0']\n"
	if stdout != want {
		t.Fatalf("got:\n%s\nwant:\n%s\n%s\n%s", stdout, want, stderr, f.log)
	}
	f.log.await(t, "method=dns", "target=b.example", "reason="+reasonNotAllowed)
}

// withoutRawSockets checks the router's. Older kernels visit a raw socket for each TCP packet of the host.
func withoutRawSockets(t *testing.T, h *supervisor.Handle) func(context.Context) ([]*os.File, error) {
	return func(ctx context.Context) ([]*os.File, error) {
		sockets, err := h.RouterSockets(ctx)
		for i, socket := range sockets {
			if kind, err := syscall.GetsockoptInt(int(socket.Fd()), syscall.SOL_SOCKET, syscall.SO_TYPE); err != nil || kind == syscall.SOCK_RAW {
				t.Errorf("socket %d has the type %d, %v", i, kind, err)
			}
		}
		return sockets, err
	}
}
