package gateway

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"skerry.internal/internal/format/decodelimit"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const testMaxRequest = 16 << 20

func frame(flags byte, size int) []byte {
	return binary.BigEndian.AppendUint32([]byte{flags}, uint32(size))
}

// heldCall is a call whose handler reads its body and then waits for the end of the test.
type heldCall struct {
	read    chan error
	body    []byte
	decoded func() // does what the interceptor does for a small message
	end     context.CancelFunc
}

func hold(t *testing.T, b *Bodies, caller string, header http.Header, length int64, body []byte) *heldCall {
	ctx, end := context.WithCancel(decodelimit.WithCaller(t.Context(), caller))
	c := &heldCall{read: make(chan error, 1), end: end}
	r := httptest.NewRequestWithContext(ctx, http.MethodPost, "/call", bytes.NewReader(body))
	r.Header, r.ContentLength = header, length
	go b.Meter(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var err error
		c.body, err = io.ReadAll(r.Body)
		c.decoded = func() { settleDecoded(r.Context(), &skerryv1.ListFilesRequest{Path: "a"}) }
		c.read <- err
		<-ctx.Done()
	})).ServeHTTP(httptest.NewRecorder(), r)
	synctest.Wait()
	return c
}

func (c *heldCall) admitted() bool {
	synctest.Wait()
	return len(c.read) > 0 && <-c.read == nil
}

var (
	grpcHeader = http.Header{"Content-Type": {"application/grpc"}}
	gzipHeader = http.Header{"Content-Encoding": {"gzip"}}
)

func TestI10LargeRequestsWaitOnlyForTheirOwnCaller(t *testing.T) {
	for name, c := range map[string]struct {
		header http.Header
		length int64
		body   []byte
	}{
		"declared":         {nil, testMaxRequest, []byte("stalled")},
		"compressed":       {gzipHeader, 20 << 10, []byte("stalled")},
		"frame":            {grpcHeader, -1, frame(0, testMaxRequest)},
		"compressed frame": {grpcHeader, -1, frame(1, 20<<10)},
		"later frame":      {grpcHeader, -1, append(append(frame(0, 1), 'x'), frame(0, testMaxRequest)...)},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := NewBodies(testMaxRequest, decodelimit.Caller)
				send := func(caller string) *heldCall { return hold(t, b, caller, c.header, c.length, c.body) }
				first, second, third := send("a"), send("a"), send("a")
				if !first.admitted() || !second.admitted() || third.admitted() || !bytes.Equal(first.body, c.body) {
					t.Fatal("the budget does not admit exactly two of the largest requests")
				}
				if !send("b").admitted() || !hold(t, b, "a", nil, 2, []byte("{}")).admitted() {
					t.Error("another caller or a small request waits")
				}
				if first.end(); !third.admitted() {
					t.Error("a finished call keeps its reservation")
				}
				if p := problem.Of(<-send("a").read); p.GetReason() != problem.LimitExceeded || !p.GetRetryable() {
					t.Errorf("after the wait: %v", p)
				}
			})
		})
	}
}

func TestEstimatesShrinkToTheMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := NewBodies(testMaxRequest, decodelimit.Caller)
		for i := range 10 {
			compressed := hold(t, b, "a", gzipHeader, 20<<10, []byte("x"))
			if !compressed.admitted() {
				t.Fatalf("compressed call %d waits", i)
			}
			if compressed.decoded(); !hold(t, b, "a", nil, -1, make([]byte, 2*freeRequest)).admitted() {
				t.Fatalf("chunked call %d waits", i)
			}
		}
		hold(t, b, "a", nil, testMaxRequest, nil)
		if hold(t, b, "a", nil, -1, make([]byte, 2*freeRequest)).admitted() {
			t.Error("a chunked request needs no budget")
		}
	})
}

func TestFewRequestsOfACallerWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := NewBodies(testMaxRequest, decodelimit.Caller)
		for range 2 + maxWaitingBodies {
			hold(t, b, "a", nil, testMaxRequest, nil)
		}
		if c := hold(t, b, "a", nil, testMaxRequest, nil); len(c.read) == 0 || !problem.Of(<-c.read).GetRetryable() {
			t.Error("the queue has no limit")
		}
	})
}

func TestLargeTrailersAreRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := NewBodies(testMaxRequest, decodelimit.Caller)
		for _, body := range [][]byte{frame(2, 5000), frame(3, 100), frame(0x80, 5000)} {
			if err := <-hold(t, b, "a", grpcHeader, -1, body).read; err == nil || !strings.Contains(err.Error(), "trailer") {
				t.Errorf("%x: %v", body, err)
			}
		}
	})
}
