package sandboxinit

import (
	"bufio"
	"io"
	"strings"
	"testing"
)

func TestProxyLines(t *testing.T) {
	for line, want := range map[string]proxyRequest{
		"GET http://DB:8000/a?b=http://c HTTP/1.1\r": {"db", 8000, "GET /a?b=http://c HTTP/1.1\r\n"},
		"GET http://u:p@db.?q=a@b HTTP/1.0":          {"db", 80, "GET /?q=a@b HTTP/1.0\r\n"},
		"HEAD http://[::1] HTTP/1.1":                 {"::1", 80, "HEAD / HTTP/1.1\r\n"},
		"CONNECT [::1]:443 HTTP/1.1":                 {"::1", 443, ""},
	} {
		if got, ok := parseProxyLine(line); !ok || got != want {
			t.Errorf("%q: got %+v, want %+v", line, got, want)
		}
	}
}

func TestALocalResponseEndsItsConnection(t *testing.T) {
	const interim, switched = "HTTP/1.1 100 Continue\r\n\r\n", "HTTP/1.1 101 OK\r\nConnection: Upgrade\r\n\r\nHTTP/frame"
	for response, want := range map[string]string{
		interim + "HTTP/1.1 200 OK\r\nconnection: keep-alive\r\nA: b\r\n\r\nHTTP/body": interim + "HTTP/1.1 200 OK\r\nA: b\r\nConnection: close\r\n\r\nHTTP/body",
		switched: switched, "no": "no",
	} {
		if got, _ := io.ReadAll(&lastResponse{from: bufio.NewReader(strings.NewReader(response))}); string(got) != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// A panic would end the instance.
func FuzzLocalProxy(f *testing.F) {
	f.Add("GET http://u@db:80/a HTTP/1.1")
	f.Add("HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\n\r\n")
	f.Add("127.0.0.1 db # db\n")
	f.Fuzz(func(t *testing.T, text string) {
		if q, ok := parseProxyLine(text); ok && (q.host == "" || strings.Count(q.line, "\n") > 1) {
			t.Errorf("accepted %+v", q)
		}
		hostsEntries(text, "db")
		_, _ = io.Copy(io.Discard, &lastResponse{from: bufio.NewReader(strings.NewReader(text))})
	})
}
