package panics

import (
	"bytes"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func faulty(_ http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/abort" {
		panic(http.ErrAbortHandler)
	}
	panic("broken")
}

func TestHandler(t *testing.T) {
	for _, http2 := range []bool{false, true} {
		var log bytes.Buffer
		before := Total()
		server := httptest.NewUnstartedServer(Handler(slog.New(slog.NewTextHandler(&log, nil)), http.HandlerFunc(faulty)))
		server.EnableHTTP2 = http2
		server.StartTLS()
		for _, path := range []string{"/abort", "/bug?token=secret"} {
			if res, err := server.Client().Get(server.URL + path); err == nil {
				t.Errorf("%s was not aborted: %s %v", path, res.Status, res.Body.Close())
			}
		}
		server.Close()
		if n := Total() - before; n != 1 {
			t.Errorf("counted %d panics, want 1", n)
		}
		for _, want := range []string{"level=ERROR", `where="GET /bug"`, "panic=broken", "panics.faulty"} {
			if !strings.Contains(log.String(), want) {
				t.Errorf("no %s in %s", want, &log)
			}
		}
	}
}
