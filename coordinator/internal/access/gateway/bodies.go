package gateway

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/access/rules"
	"skerry.internal/internal/format/decodelimit"
	"skerry.internal/proto/link"
	"skerry.internal/proto/problem"
	"skerry.internal/proto/skerry/peer/v1/peerv1connect"
)

const (
	// A request up to freeRequest bytes, and a later message of a stream up to
	// freeChunk bytes, needs no budget. The limit on calls covers them.
	freeRequest = 64 << 10
	freeChunk   = 1 << 20
	// maxWaitingBodies keeps one caller from filling the window of a follower's
	// connection, which all callers share.
	maxWaitingBodies = callerWindow / streamWindow / 2
	bodyWait         = 30 * time.Second
	// maxInflation is the highest ratio of gzip.
	maxInflation = 1032
)

// Bodies limits the bytes of large requests that one caller has in memory. There is
// no limit for all callers together, because one could hold it by sending slowly.
type Bodies struct {
	budget               *decodelimit.Budget
	capacity, maxRequest int64
	caller               func(context.Context) string
}

// NewBodies gives each caller space for two of the largest requests, and at least 32 MiB.
func NewBodies(maxRequest int, caller func(context.Context) string) *Bodies {
	capacity := max(2*int64(maxRequest), 32<<20)
	return &Bodies{decodelimit.NewBudget(capacity, maxWaitingBodies), capacity, int64(maxRequest), caller}
}

type meterKey struct{}

// Meter reserves each large message before next can read it, until next returns.
func (b *Bodies) Meter(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == link.Path || r.URL.Path == peerv1connect.PeerServiceFetchProcedure || r.URL.Path == rules.BackupFetchPath { // these are relayed unread
			next.ServeHTTP(w, r)
			return
		}
		ctx, cancel := context.WithCancel(r.Context())
		m := &meter{bodies: b, ctx: ctx}
		defer m.end()
		defer cancel()
		r = r.WithContext(context.WithValue(r.Context(), meterKey{}, m))
		kind := strings.ToLower(r.Header.Get("Content-Type"))
		if r.URL.Path != rules.MCPPath && (strings.HasPrefix(kind, "application/connect+") || strings.HasPrefix(kind, "application/grpc")) {
			r.Body = &envelopes{ReadCloser: r.Body, meter: m}
		} else {
			encoding := r.Header.Get("Content-Encoding")
			compressed := encoding != "" && encoding != "identity" && r.URL.Path != rules.MCPPath
			r.Body = &wholeBody{ReadCloser: r.Body, meter: m, length: r.ContentLength, compressed: compressed}
		}
		next.ServeHTTP(w, r)
	})
}

// meter has the reservations of one call.
type meter struct {
	bodies *Bodies
	ctx    context.Context //nolint:containedctx // an io.Reader has no other way to be cancelled

	mu sync.Mutex
	// A handler keeps the first message of a stream, and one later message at a time.
	first, later *decodelimit.Reservation
	// estimate is the reservation of a message whose size was not known.
	estimate *decodelimit.Reservation
}

// reserve waits until the caller has space for a message. A negative size is unknown.
func (m *meter) reserve(size int64, compressed, first bool) error {
	b, exact := m.bodies, size >= 0 && !compressed
	if size < 0 || size > b.maxRequest {
		size = b.maxRequest
	} else if compressed {
		size = min(size*maxInflation, b.maxRequest)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	slot, free := &m.later, int64(freeChunk)
	if first {
		slot, free = &m.first, freeRequest
	}
	m.release(slot)
	if size <= free || m.ctx.Err() != nil {
		return m.ctx.Err()
	}
	ctx, cancel := context.WithTimeout(m.ctx, bodyWait)
	defer cancel()
	r, err := b.budget.Reserve(ctx, b.caller(ctx), size)
	if err != nil {
		limit := fmt.Sprintf("%d bytes of large requests in flight for one caller", b.capacity)
		return problem.Connect(problem.Limit("", limit, "retry after other calls have finished").Retry())
	}
	if *slot = r; !exact {
		m.estimate = r
	}
	return nil
}

func (m *meter) release(slot **decodelimit.Reservation) {
	if *slot != nil {
		(*slot).Release()
	}
	*slot, m.estimate = nil, nil
}

func (m *meter) end() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.release(&m.first)
	m.release(&m.later)
}

// settle replaces an estimate with the message's size, so that a call that waits for
// a long time holds no more than it uses.
func (m *meter) settle(size func() int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.estimate != nil {
		m.estimate.Shrink(size())
		m.estimate = nil
	}
}

func settleDecoded(ctx context.Context, message any) {
	m, metered := ctx.Value(meterKey{}).(*meter)
	if decoded, ok := message.(proto.Message); ok && metered {
		m.settle(func() int64 { return int64(proto.Size(decoded)) })
	}
}

// wholeBody is a body that is one message.
type wholeBody struct {
	io.ReadCloser
	meter        *meter
	length, read int64
	compressed   bool
	reserved     bool
	refusal      error
}

// Read implements io.Reader.
func (b *wholeBody) Read(p []byte) (int, error) {
	if !b.reserved && (b.length >= 0 || b.compressed || b.read > freeRequest) {
		b.reserved, b.refusal = true, b.meter.reserve(b.length, b.compressed, true)
	}
	if b.refusal != nil {
		return 0, b.refusal
	}
	n, err := b.ReadCloser.Read(p)
	if b.read += int64(n); err != nil && b.length < 0 && !b.compressed {
		b.meter.settle(func() int64 { return b.read })
	}
	return n, err
}

// envelopes is a body of messages that each follow a flag byte and their size.
type envelopes struct {
	io.ReadCloser
	meter   *meter
	buffer  [5]byte
	prefix  []byte // the unread part of buffer
	left    int64  // of the current message
	begun   bool
	refusal error
}

// Read implements io.Reader.
func (b *envelopes) Read(p []byte) (int, error) {
	if len(b.prefix) == 0 && b.left == 0 && b.refusal == nil {
		if _, err := io.ReadFull(b.ReadCloser, b.buffer[:]); err != nil {
			return 0, err
		}
		b.prefix, b.left = b.buffer[:], int64(binary.BigEndian.Uint32(b.buffer[1:]))
		b.refusal, b.begun = b.admit(b.buffer[0]), true
	}
	if b.refusal != nil {
		return 0, b.refusal
	}
	if len(b.prefix) > 0 {
		n := copy(p, b.prefix)
		b.prefix = b.prefix[n:]
		return n, nil
	}
	n, err := b.ReadCloser.Read(p[:min(int64(len(p)), b.left)])
	b.left -= int64(n)
	return n, err
}

func (b *envelopes) admit(flags byte) error {
	const compressedFlag, maxTrailer = 1, 4096
	compressed := flags&compressedFlag != 0
	// Connect decodes other frames as trailers, without the codec and its limits.
	if flags&^compressedFlag != 0 && (compressed || b.left > maxTrailer) {
		return problem.Connect(problem.Invalid("", "send only messages", "a request's trailer is compressed or over the limit of %d bytes", maxTrailer))
	}
	return b.meter.reserve(b.left, compressed, !b.begun)
}

// WrapUnary implements connect.Interceptor.
func (*Bodies) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		settleDecoded(ctx, req.Any())
		return next(ctx, req)
	}
}

// WrapStreamingClient implements connect.Interceptor.
func (*Bodies) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return next
}

// WrapStreamingHandler implements connect.Interceptor.
func (*Bodies) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return func(ctx context.Context, conn connect.StreamingHandlerConn) error {
		return next(ctx, settlingConn{conn, func(message any) { settleDecoded(ctx, message) }})
	}
}

type settlingConn struct {
	connect.StreamingHandlerConn
	settle func(message any)
}

// Receive implements connect.StreamingHandlerConn.
func (c settlingConn) Receive(message any) error {
	err := c.StreamingHandlerConn.Receive(message)
	if err == nil {
		c.settle(message)
	}
	return err
}
