// Package keyage lets a client say how long ago it first sent a start's idempotency key. A runner that has
// been down for longer cannot have that key, so the coordinator need not wait for it.
//
// The age is a header because an older coordinator would pass an unknown field on to the runner, which
// compares the requests of one key.
package keyage

import (
	"context"
	"net/http"
	"strconv"
	"sync"
	"time"

	"connectrpc.com/connect"
)

// Header has the age in milliseconds. It may be too high, but never too low.
const Header = "Skerry-Key-Age"

// generationSize is how many of the latest keys a client remembers at least.
const generationSize = 16 << 10

// Read returns the age in a request's header, if it has a valid one.
func Read(h http.Header) (age time.Duration, ok bool) {
	ms, err := strconv.ParseUint(h.Get(Header), 10, 32)
	return time.Duration(ms) * time.Millisecond, err == nil
}

// keyedStart is the request of StartInstance or ForkInstance.
type keyedStart interface {
	GetIdempotencyKey() string
	GetFirstUse() bool
}

// Interceptor sets the header of each call that repeats a key whose first use it has seen.
func Interceptor() connect.UnaryInterceptorFunc {
	var sent firstUses
	return func(next connect.UnaryFunc) connect.UnaryFunc {
		return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
			start, ok := req.Any().(keyedStart)
			if !ok || start.GetIdempotencyKey() == "" {
				return next(ctx, req)
			}
			if start.GetFirstUse() {
				sent.note(start.GetIdempotencyKey())
			} else if age, known := sent.age(start.GetIdempotencyKey()); known {
				req.Header().Set(Header, strconv.FormatInt(age.Milliseconds()+1, 10))
				defer req.Header().Del(Header) // the caller may use its request again
			}
			return next(ctx, req)
		}
	}
}

// firstUses has when each key was last sent with first_use, which says that no earlier call has had an effect.
type firstUses struct {
	mu             sync.Mutex
	current, older map[string]time.Time
}

func (f *firstUses) note(key string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.current == nil || len(f.current) == generationSize {
		f.older = f.current
		f.current = map[string]time.Time{}
	}
	f.current[key] = time.Now()
}

func (f *firstUses) age(key string) (time.Duration, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	sent, ok := f.current[key]
	if !ok {
		sent, ok = f.older[key]
	}
	// The monotonic clock stops while the host is suspended, and the wall clock can be set back.
	return max(time.Since(sent), time.Since(sent.Round(0))), ok
}
