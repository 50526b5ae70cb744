package toolhost

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/internal/api/toolspec"
	"skerry.internal/internal/testkit/waittest"
)

// toServer sends requests to a server. It responds to /early itself, without reading the body.
type toServer struct{ server *httptest.Server }

func (s toServer) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Path == "/early" {
		return &http.Response{StatusCode: http.StatusOK, Header: http.Header{"Content-Length": {"1"}}, Body: io.NopCloser(strings.NewReader("c"))}, nil
	}
	r.URL.Scheme, r.URL.Host = "https", s.server.Listener.Addr().String()
	return s.server.Client().Transport.RoundTrip(r)
}

// dialAPI returns a connection to a relay whose coordinator is handler.
func dialAPI(t *testing.T, handler http.HandlerFunc) (send func(string), receive func() (*http.Response, error)) {
	coordinator := httptest.NewUnstartedServer(handler)
	coordinator.EnableHTTP2 = true
	coordinator.StartTLS()
	t.Cleanup(coordinator.Close)
	dir, err := os.MkdirTemp("", "api") // t.TempDir is too long for a socket address
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	server, err := serveAPI(dir, toServer{coordinator})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Close() })
	conn, err := net.Dial("unix", filepath.Join(dir, filepath.Base(toolspec.APISocket)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	_ = conn.SetDeadline(waittest.Deadline(t))
	in := bufio.NewReader(conn)
	return func(text string) { _, _ = io.WriteString(conn, text) }, func() (*http.Response, error) { return http.ReadResponse(in, nil) }
}

const chunked = "POST / HTTP/1.1\r\nHost: api\r\nTransfer-Encoding: chunked\r\n\r\n"

func wantBody(t *testing.T, res *http.Response, err error, want string) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	if body, err := io.ReadAll(res.Body); err != nil || string(body) != want {
		t.Fatalf("response %q, %v; want %q", body, err, want)
	}
}

func TestAPIRelaysABodyThatOutlastsTheResponseHeader(t *testing.T) {
	send, receive := dialAPI(t, func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).Flush()
		_, _ = io.Copy(w, r.Body)
	})
	send(chunked + "1\r\na\r\n")
	res, err := receive() //nolint:bodyclose // the connection is closed
	send("1\r\nb\r\n0\r\n\r\n")
	wantBody(t, res, err, "ab")
}

func TestAPIReusesAConnectionOnlyIfTheBodyHasALength(t *testing.T) {
	send, receive := dialAPI(t, func(w http.ResponseWriter, r *http.Request) { _, _ = io.CopyN(w, r.Body, 1) })
	for _, body := range []string{"a", "b"} {
		send(fmt.Sprintf("POST / HTTP/1.1\r\nHost: api\r\nContent-Length: 1\r\n\r\n%s", body))
		res, err := receive() //nolint:bodyclose // the connection is closed
		wantBody(t, res, err, body)
	}
	send(strings.Replace(chunked, "/", "/early", 1))
	res, err := receive() //nolint:bodyclose // the connection is closed
	wantBody(t, res, err, "c")
	// The late end of that body arrives with the next request. Serving it would crash the daemon.
	send("0\r\n\r\n" + chunked + "5\r\nd")
	if next, err := receive(); !res.Close || err == nil { //nolint:bodyclose // there is none
		t.Fatalf("the connection was reused: close %v, next response %v", res.Close, next)
	}
}
