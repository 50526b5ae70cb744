package protocol

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"skerry.internal/internal/base/pause"
)

// keepAliveEvery is well below the Python SDK's default timeout of 60 s.
const keepAliveEvery = 20 * time.Second

// FromPython reports whether the client is Docker's Python SDK.
func FromPython(r *http.Request) bool { return strings.HasPrefix(r.UserAgent(), "docker-sdk-python") }

type (
	connKey      struct{}
	keepAliveKey struct{}
)

// WithConn is the ConnContext of a server that uses KeepAlive.
func WithConn(ctx context.Context, conn net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, conn)
}

// KeepAlive sends the Python SDK interim responses until the handler responds. The SDK's timeout limits
// each read, so its calls then outlast an outage. Docker's other clients have no default timeout.
func KeepAlive(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		conn, ok := r.Context().Value(connKey{}).(net.Conn)
		if !ok || !FromPython(r) {
			next.ServeHTTP(w, r)
			return
		}
		k := &keptAlive{ResponseWriter: w, conn: conn, wanted: func() bool { return true }}
		defer k.stop()
		go func() {
			for pause.For(r.Context(), keepAliveEvery) && k.ping() {
				continue
			}
		}()
		next.ServeHTTP(k, r.WithContext(context.WithValue(r.Context(), keepAliveKey{}, k)))
	})
}

// KeepAliveWhile lets the client's own timeout apply while wanted returns false.
func KeepAliveWhile(r *http.Request, wanted func() bool) {
	if k, ok := r.Context().Value(keepAliveKey{}).(*keptAlive); ok {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.wanted = wanted
	}
}

type keptAlive struct {
	http.ResponseWriter
	conn net.Conn

	mu      sync.Mutex
	wanted  func() bool
	stopped bool
}

// ping writes to the connection, because only the handler may use the ResponseWriter.
func (k *keptAlive) ping() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.stopped && k.wanted() {
		_, _ = io.WriteString(k.conn, "HTTP/1.1 100 Continue\r\n\r\n") // the client has gone
	}
	return !k.stopped
}

func (k *keptAlive) stop() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.stopped = true
}

// Unwrap precedes each use of the response, including a flush and a hijack.
func (k *keptAlive) Unwrap() http.ResponseWriter {
	k.stop()
	return k.ResponseWriter
}

func (k *keptAlive) WriteHeader(status int) { k.Unwrap().WriteHeader(status) }

func (k *keptAlive) Write(data []byte) (int, error) { return k.Unwrap().Write(data) }
