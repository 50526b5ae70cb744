package gateway

import (
	"context"
	"net/http"
	"sync"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/base/task"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Unbuffered asks a reverse proxy to pass each response on as it is written.
func Unbuffered(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Accel-Buffering", "no")
		next.ServeHTTP(w, r)
	})
}

// KeepAlive is an interceptor that sends a message without content at each Interval
// on the streams that can be idle, so that a proxy does not close them.
type KeepAlive struct{ Interval time.Duration }

// WrapUnary implements connect.Interceptor.
func (KeepAlive) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc { return next }

// WrapStreamingClient implements connect.Interceptor.
func (KeepAlive) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return next
}

// WrapStreamingHandler implements connect.Interceptor.
func (k KeepAlive) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return func(ctx context.Context, conn connect.StreamingHandlerConn) error {
		stream := &keptStream{StreamingHandlerConn: conn}
		defer task.Repeat(k.Interval, stream.keepAlive)()
		return next(ctx, stream)
	}
}

type keptStream struct {
	connect.StreamingHandlerConn

	mu sync.Mutex
	// filler may follow the last message. It is nil if nothing may.
	filler any
}

// Send implements connect.StreamingHandlerConn.
func (s *keptStream) Send(message any) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.filler = fillerAfter(message)
	return s.StreamingHandlerConn.Send(message)
}

func (s *keptStream) keepAlive() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.filler != nil {
		_ = s.StreamingHandlerConn.Send(s.filler) // the handler's context ends with the connection
	}
}

// fillerAfter returns a message that changes nothing for a client, which takes its
// cursor from every message.
func fillerAfter(message any) any {
	if m, ok := message.(proto.Message); ok {
		message = m.ProtoReflect().Interface() // a forwarded message is wrapped
	}
	switch m := message.(type) {
	case *skerryv1.FollowExecutionLogsResponse:
		if !m.GetEnd() {
			return &skerryv1.FollowExecutionLogsResponse{NextCursor: m.GetNextCursor()}
		}
	case *skerryv1.WatchInboxResponse:
		return &skerryv1.WatchInboxResponse{NextCursor: m.GetNextCursor(), Dropped: m.GetDropped()}
	case *skerryv1.PortForwardResponse:
		if !m.GetEnd() {
			return &skerryv1.PortForwardResponse{}
		}
	}
	return nil
}
