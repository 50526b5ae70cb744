package gateway

import (
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/rules"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/internal/telemetry/panics"
	"skerry.internal/proto/link"
	"skerry.internal/proto/problem"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
	"skerry.internal/proto/wire"
)

const (
	readHeaderTimeout = 10 * time.Second
	idleTimeout       = 2 * time.Minute
	maxStreams        = 1000
	// OpenBodyTimeout limits reading the small body of an unauthenticated call.
	OpenBodyTimeout = 10 * time.Second
	// What a caller's stream may have sent that is not taken yet, and all of its
	// connection: enough for as many stalled forwarded ports as there may be.
	streamWindow = 512 << 10
	callerWindow = 64 << 20
	// The largest frame: who passes a call on holds a buffer of that size for its
	// body, as long as it takes, and there may be thousands.
	maxFrame = 32 << 10
)

// NewServer speaks HTTP/1.1 (which links upgrade) and HTTP/2, with and without TLS.
func NewServer(handler http.Handler, maxHeader int, logger *slog.Logger) *http.Server {
	var protocols http.Protocols
	protocols.SetHTTP1(true)
	protocols.SetHTTP2(true)
	protocols.SetUnencryptedHTTP2(true)
	return &http.Server{
		Handler:           panics.Handler(logger, handler),
		Protocols:         &protocols,
		HTTP2:             &http.HTTP2Config{MaxConcurrentStreams: maxStreams, MaxReadFrameSize: maxFrame, MaxReceiveBufferPerConnection: callerWindow, MaxReceiveBufferPerStream: streamWindow},
		ReadHeaderTimeout: readHeaderTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeader,
		ErrorLog:          slog.NewLogLogger(logger.Handler(), slog.LevelDebug),
	}
}

// Limiter limits the size and number of calls.
type Limiter struct {
	Refuse      rpcerr.Writer
	MaxInFlight atomic.Uint32
	InFlight    atomic.Int64
}

// Bound limits the body of each unary call and the number of calls at once.
func (l *Limiter) Bound(next http.Handler, maxRequest int) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == link.Path {
			next.ServeHTTP(w, r)
			return
		}
		defer l.InFlight.Add(-1)
		if most := int64(l.MaxInFlight.Load()); l.InFlight.Add(1) > most {
			l.Refuse(w, r, problem.Limit("", fmt.Sprintf("%d concurrent calls", most), "repeat the call a little later").Retry())
			return
		}
		if !rules.For(r.URL.Path).StreamsRequests() {
			timeout := wire.BodyTimeout
			if rules.For(r.URL.Path).Open() {
				timeout = OpenBodyTimeout
			}
			defer wire.LimitUnary(w, r, maxRequest, timeout)()
		}
		next.ServeHTTP(w, r)
	})
}

// Duplex refuses calls that need both ways at once where the connection has one.
// The leader sees the connection of the coordinator that passed the call on.
func (s *Proxy) Duplex(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == rpc.ExecutionServicePortForwardProcedure && !bothWays(r) {
			s.Refuse(w, r, needsBothWays())
			return
		}
		next.ServeHTTP(w, r)
	})
}

// bothWays says whether the protocol of a call can carry a stream each way.
func bothWays(r *http.Request) bool {
	kind := r.Header.Get("Content-Type")
	return r.ProtoMajor >= 2 && (strings.HasPrefix(kind, "application/connect+") || strings.HasPrefix(kind, "application/grpc"))
}

func needsBothWays() *problem.Error {
	return problem.New(connect.CodeUnimplemented, problem.Unsupported, "use skerry port-forward, or a Connect or gRPC client over HTTP/2",
		"this call needs bidirectional streaming, which plain JSON and HTTP/1.1 do not support")
}
