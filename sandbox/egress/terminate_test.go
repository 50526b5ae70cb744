package egress

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"skerry.internal/sandbox/sandboxtest"
)

// terminated is a gateway that adds a header to HTTPS requests for a.example, and not for b.example.
type terminated struct {
	*fixture
	// sandbox has the gateway's CA, and real has the server's.
	sandbox, real *x509.CertPool
	caFile        string
}

func echoHeaders(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	fmt.Fprintf(w, "%s %s%s %q %q %s", r.Method, r.Host, r.RequestURI, r.Header.Values("X-Key"), r.Header.Values("X_Key"), body)
}

func newTerminated(t *testing.T, h http.HandlerFunc, change func(c *Config, p *Policy, server string)) terminated {
	t.Helper()
	cert, pool := certificate(t, "a.example", "b.example")
	server, dir := serveOn(t, tlsListener(t, cert), h), t.TempDir()
	f := terminated{real: pool, sandbox: x509.NewCertPool(), caFile: filepath.Join(dir, "ca")}
	for name, data := range map[string][]byte{"key": []byte("secret\n"), "ca": pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Certificate[0]})} {
		if err := os.WriteFile(filepath.Join(dir, name), data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	f.fixture = newFixture(t, func(c *Config, p *Policy) {
		p.Headers = []Header{{Rule: mustRules(t, "a.example")[0], Name: "X-Key", File: filepath.Join(dir, "key"), TLS: true, CAFile: f.caFile}}
		if change != nil {
			change(c, p, server)
		}
	}, map[string][]string{"a.example": {publicAddr}, "b.example": {publicAddr}},
		map[string]string{publicAddr + ":443": server, publicAddr + ":80": web(t, h)}, "a.example", "b.example")
	trust, err := f.Trust("ex_1")
	if ca, _ := os.ReadFile(filepath.Join(trust, caFile)); err != nil || f.sandbox.AppendCertsFromPEM(ca) != (trust != "") {
		t.Fatal(trust, err)
	}
	return f
}

// conversation is a TLS connection through the gateway.
type conversation struct {
	net.Conn
	t *testing.T
	r *bufio.Reader
}

func (f terminated) talk(t *testing.T, host string, roots *x509.CertPool) conversation {
	t.Helper()
	c, refused := f.tunnel(t, host+":443")
	if refused != "" {
		t.Fatal(refused)
	}
	s := tls.Client(c, &tls.Config{ServerName: host, RootCAs: roots})
	return conversation{s, t, bufio.NewReader(s)}
}

func (c conversation) send(request string) *http.Response {
	c.t.Helper()
	if _, err := io.WriteString(c, request); err != nil {
		c.t.Fatal(err)
	}
	res, err := http.ReadResponse(c.r, nil)
	if err != nil {
		c.t.Fatal(err)
	}
	return res
}

// want compares the gateway's reason if it refused, or else the body.
func (c conversation) want(request, want string) {
	c.t.Helper()
	res := c.send(request)
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil || string(body) != want && !strings.Contains(res.Header.Get("Skerry-Egress"), "reason="+want+";") {
		c.t.Errorf("%q: got %s %v %q, %v; want %q", request, res.Status, res.Header, body, err, want)
	}
}

func (c conversation) wantEnd() {
	c.t.Helper()
	if _, err := io.Copy(io.Discard, c.r); os.IsTimeout(err) {
		c.t.Error("the connection stays open")
	}
}

const (
	getA     = "GET / HTTP/1.1\r\nHost: a.example\r\n\r\n"
	withKey  = `GET a.example/ ["secret"] [] `
	noKeyOfA = "GET a.example/ [] [] "
)

func TestCredentialsOverHTTPS(t *testing.T) {
	f := newTerminated(t, echoHeaders, nil)
	c := f.talk(t, "a.example", f.sandbox)
	c.want(getA, withKey)
	c.want("GET /a%2Fb?x=1;y=%zz HTTP/1.1\r\nHost: A.example:443\r\nx-key: mine\r\nX_KEY: mine\r\nConnection: x-key\r\n\r\n", `GET a.example/a%2Fb?x=1;y=%zz ["secret"] [] `)
	c.want("POST / HTTP/1.1\r\nHost: a.example\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhi\r\n0\r\n\r\n", `POST a.example/ ["secret"] [] hi`)
	c.Close()
	f.log.await(t, "method=connect", "target=a.example:443", "decision=allow", `reason=""`)
	if f.dialled() != publicAddr+":443" || strings.Contains(f.log.String(), "secret") {
		t.Errorf("dialled %s; log:\n%s", f.dialled(), f.log)
	}
	for request, reason := range map[string]string{
		"GET / HTTP/1.1\r\nHost: b.example\r\n\r\n":                  reasonHost,
		"GET / HTTP/1.1\r\nHost: a.example:8443\r\n\r\n":             reasonHost,
		"GET https://b.example/ HTTP/1.1\r\nHost: a.example\r\n\r\n": reasonHost,
		"GET / HTTP/1.0\r\n\r\n":                                     reasonHost,
		"trace / HTTP/1.1\r\nHost: a.example\r\n\r\n":                reasonMalformed,
		"CONNECT a.example:443 HTTP/1.1\r\nHost: a.example\r\n\r\n":  reasonMalformed,
		"GET x:@b.example/ HTTP/1.1\r\nHost: a.example\r\n\r\n":      reasonMalformed,
	} {
		c := f.talk(t, "a.example", f.sandbox)
		c.want(getA, withKey)
		c.want(request, reason)
		c.wantEnd()
		f.log.await(t, "reason="+reason)
	}
	if err := f.talk(t, "a.example", f.real).Conn.(*tls.Conn).Handshake(); err == nil {
		t.Error("the client saw the server's own certificate")
	}
	raw, _ := f.tunnel(t, "a.example:443")
	_ = tls.Client(raw, &tls.Config{ServerName: "b.example", RootCAs: f.sandbox}).Handshake()
	f.log.await(t, "reason="+reasonSNI)

	f.talk(t, "b.example", f.real).want("GET / HTTP/1.1\r\nHost: b.example\r\n\r\n", "GET b.example/ [] [] ")
	if got := f.get(t, "http://a.example/"); !strings.HasSuffix(got, noKeyOfA) {
		t.Errorf("plain HTTP got %s", got)
	}
}

func TestAHeaderWithoutTLSLeavesTunnelsAlone(t *testing.T) {
	f := newTerminated(t, echoHeaders, func(_ *Config, p *Policy, _ string) { p.Headers[0].TLS = false })
	f.talk(t, "a.example", f.real).want(getA, noKeyOfA)
}

func TestTheGatewayVerifiesTheServer(t *testing.T) {
	for reason, file := range map[string]string{reasonCertificate: "", reasonCredential: "/nonexistent"} {
		f := newTerminated(t, func(http.ResponseWriter, *http.Request) { t.Error("the server got a request") }, func(_ *Config, p *Policy, _ string) { p.Headers[0].CAFile = file })
		_, refused := f.tunnel(t, "a.example:443")
		wantRefused(t, refused, http.StatusBadGateway, reason)
	}
}

func TestTheCAIsConstrainedAndSurvivesARestart(t *testing.T) {
	f := newTerminated(t, echoHeaders, nil)
	ca := f.sessions["ex_1"].ca.Load()
	for name, valid := range map[string]bool{"a.example": true, "b.example": false, "xa.example": false, publicAddr: false, "[2001:db8::1]": false} {
		to, _ := parseTarget(name, portHTTPS)
		cert, err := f.authority.issue(ca, to)
		if err != nil {
			t.Fatal(err)
		}
		leaf, _ := x509.ParseCertificate(cert.Certificate[0])
		if _, err := leaf.Verify(x509.VerifyOptions{Roots: f.sandbox}); (err == nil) != valid {
			t.Errorf("%s: %v", name, err)
		}
	}
	// The next gateway also has a header for b.example, which this sandbox's CA does not cover.
	p := f.cfg.Policies["test"]
	f.Close()
	p.Headers = append(p.Headers, p.Headers[0])
	p.Headers[1].Rule = mustRules(t, "b.example")[0]
	next, err := New(f.cfg, slog.New(slog.DiscardHandler), prometheus.NewRegistry())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(next.Close)
	if err := next.Resume("ex_1", "test", os.Getgid()); err != nil || next.Sweep() != nil {
		t.Fatal(err)
	}
	f.talk(t, "a.example", f.sandbox).want(getA, withKey)
	f.talk(t, "b.example", f.real).want("GET / HTTP/1.1\r\nHost: b.example\r\n\r\n", "GET b.example/ [] [] ")
}

func TestStreamsInATerminatedTunnel(t *testing.T) {
	f := newTerminated(t, func(w http.ResponseWriter, r *http.Request) {
		c, rw, _ := http.NewResponseController(w).Hijack()
		defer c.Close()
		switch r.URL.Path {
		case "/events":
			fmt.Fprint(c, "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\ndata: first\n")
			_, _ = rw.ReadByte() // until the client leaves
		case "/socket":
			fmt.Fprintf(c, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: %s\r\n\r\n", r.Header.Get("Upgrade"))
			line, _ := rw.ReadString('\n')
			fmt.Fprint(c, r.Header.Get("X-Key"), " ", line)
		default:
			fmt.Fprintf(c, "HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s", len(r.Header.Get("Upgrade")), r.Header.Get("Upgrade"))
		}
	}, nil)
	c := f.talk(t, "a.example", f.sandbox)
	if line, err := bufio.NewReader(c.send("GET /events HTTP/1.1\r\nHost: a.example\r\n\r\n").Body).ReadString('\n'); line != "data: first\n" {
		t.Error(line, err)
	}
	f.Update("ex_1", &Policy{Allow: mustRules(t, "b.example")})
	c.wantEnd()
	f.Update("ex_1", f.cfg.Policies["test"])

	c = f.talk(t, "a.example", f.sandbox)
	c.send("GET /socket HTTP/1.1\r\nHost: a.example\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
	fmt.Fprintln(c, "ping")
	if line, err := c.r.ReadString('\n'); line != "secret ping\n" {
		t.Error(line, err)
	}
	// No other upgrade passes, and the server's close reaches a client that would keep the connection.
	c = f.talk(t, "a.example", f.sandbox)
	c.want("GET / HTTP/1.1\r\nHost: a.example\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n", "")
	c.wantEnd()
}

// The late end of a body would leave a read pending on a connection that is reused.
func TestAnEarlyResponseToAChunkedBodyEndsTheTunnel(t *testing.T) {
	f := newTerminated(t, func(w http.ResponseWriter, _ *http.Request) {
		_ = http.NewResponseController(w).EnableFullDuplex()
		fmt.Fprint(w, "early")
		_ = http.NewResponseController(w).Flush()
	}, nil)
	c := f.talk(t, "a.example", f.sandbox)
	res := c.send("POST / HTTP/1.1\r\nHost: a.example\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n")
	defer res.Body.Close()
	fmt.Fprint(c, "0\r\n\r\n")
	if body, _ := io.ReadAll(res.Body); string(body) != "early" || !res.Close {
		t.Errorf("got %q; closes: %v", body, res.Close)
	}
}

func TestLimitsOfATerminatedTunnel(t *testing.T) {
	f := newTerminated(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(make([]byte, 4<<20)) }, func(_ *Config, p *Policy, _ string) { p.MaxBytesDown = 100 << 10 })
	if n, err := io.Copy(io.Discard, f.talk(t, "a.example", f.sandbox).send(getA).Body); err == nil || n > 200<<10 {
		t.Errorf("got %d bytes, %v", n, err)
	}
	f.log.await(t, "decision=limit", "reason="+reasonBytes)

	f = newTerminated(t, echoHeaders, func(_ *Config, p *Policy, _ string) { p.IdleTimeout = time.Second })
	c := f.talk(t, "a.example", f.sandbox)
	fmt.Fprint(c, "POST / HTTP/1.1\r\nHost: a.example\r\nContent-Length: 9\r\n\r\nnever")
	c.wantEnd()
}

func TestATerminatedTunnelUsesTheUpstreamProxy(t *testing.T) {
	var site proxy
	f := newTerminated(t, echoHeaders, func(c *Config, _ *Policy, server string) {
		c.Upstream, _ = ParseUpstream("http://"+site.start(t, server), nil, "")
	})
	f.talk(t, "a.example", f.sandbox).want(getA, withKey)
	if !strings.HasPrefix(site.last(), "CONNECT a.example:443") {
		t.Errorf("the proxy got %q", site.last())
	}
}

// The tools verify a.example with the gateway's CA, and b.example with the runner's roots.
func TestToolsTrustTheGateway(t *testing.T) {
	for _, tool := range []string{"/usr/bin/curl", "/usr/bin/git", "/usr/bin/python3"} {
		_, err := os.Stat(tool)
		sandboxtest.Require(t, err)
	}
	b, files := newBox(t), index(t)
	f := newTerminated(t, func(w http.ResponseWriter, r *http.Request) {
		if (r.Header.Get("X-Key") == "secret") == (r.Host == "a.example") {
			files.ServeHTTP(w, r)
		}
	}, nil)
	t.Setenv("SSL_CERT_FILE", f.caFile)
	dir := f.openBox(t, "ex_tools")
	var err error
	if b.trust, err = f.Trust("ex_tools"); err != nil {
		t.Fatal(err)
	}
	stdout, stderr := b.run(t, dir, nil, "bash", "-c", `for h in a.example b.example; do
curl -sS https://$h/page
python3 -c "import ssl, urllib.request as r; c = ssl.create_default_context(); c.verify_flags |= ssl.VERIFY_X509_STRICT; print(r.urlopen('https://$h/page', context=c).read().decode())"
git clone -q https://$h/demo.git $h && git -C $h log --format=%s
done
python3 -m pip download -q --disable-pip-version-check --index-url https://a.example/simple demo && ls *.whl | wc -l
grep -rl PRIVATE /.skerry/trust; ls /.skerry/trust`)
	if want := strings.Repeat("the pagethe page\nfirst of the repository\n", 2) + "1\nbundle.pem\nca.pem\n"; stdout != want {
		t.Errorf("stdout %q, stderr %q\n%s", stdout, stderr, f.log)
	}
}
