package instanceio

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
)

const (
	// longWait is the time after which a wait is reported.
	longWait = 3 * time.Second
	// reportEvery is the least time between two reports of one kind of wait, for a request and in the log.
	reportEvery = time.Minute
	// kindStarting is the kind of a wait for an instance that a runner has accepted.
	kindStarting = "starting"
)

// WaitLog makes a listener say why its clients' requests wait. Their protocols have no place for that.
type WaitLog struct {
	Log *slog.Logger
	// Subject is what waits, in the plural, such as "containers".
	Subject string
	// Show, unless it is nil, also gets the reason of each request that waits long.
	Show func(r *http.Request, reason string)

	mu sync.Mutex
	// logged has when each kind of wait was last logged.
	logged map[string]time.Time
}

// Handler gives each request a Wait.
func (l *WaitLog) Handler(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		wait := &Wait{report: func(kind, reason string) { l.report(r, kind, reason) }}
		defer wait.close()
		next.ServeHTTP(w, r.WithContext(wait.Apply(r.Context())))
	})
}

func (l *WaitLog) report(r *http.Request, kind, reason string) {
	if l.due(kind) {
		l.Log.Warn(l.Subject + " are " + reason)
	}
	if l.Show != nil && r.Context().Err() == nil {
		l.Show(r, reason)
	}
}

func (l *WaitLog) due(kind string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if last, ok := l.logged[kind]; ok && time.Since(last) < reportEvery {
		return false
	}
	if l.logged == nil {
		l.logged = map[string]time.Time{}
	}
	l.logged[kind] = time.Now()
	return true
}

// Wait is what one request waits for. It reports the reason after longWait, and then every reportEvery.
// The methods of a nil Wait do nothing.
type Wait struct {
	report func(kind, reason string)

	mu sync.Mutex
	// kind groups reasons whose texts differ only in names and figures.
	kind, reason string
	// timer is nil unless the request waits.
	timer *time.Timer
	// reported is set once the current kind was reported.
	reported bool
	// closed is set when the request has ended. Background work can still have its context.
	closed bool
}

type waitKey struct{}

// ReportWaits returns a context whose calls pass report the reason of a long wait, until stop is called.
func ReportWaits(ctx context.Context, report func(reason string)) (_ context.Context, stop func()) {
	wait := &Wait{report: func(_, reason string) { report(reason) }}
	return wait.Apply(ctx), wait.close
}

// WaitOf returns nil for a context whose waits nobody reports.
func WaitOf(ctx context.Context) *Wait {
	w, _ := ctx.Value(waitKey{}).(*Wait)
	return w
}

// Apply returns a context whose calls report to w.
func (w *Wait) Apply(ctx context.Context) context.Context {
	return context.WithValue(ctx, waitKey{}, w)
}

// Refused records the error of a call that will be repeated.
func (w *Wait) Refused(err error) {
	if w != nil {
		w.begin(problem.Of(err).GetReason(), WaitReason(err))
	}
}

// Starting records the detail of an instance that is starting. It ignores an empty one.
func (w *Wait) Starting(detail string) {
	if w != nil && detail != "" {
		w.begin(kindStarting, detail)
	}
}

func (w *Wait) begin(kind, reason string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	changed := kind != w.kind
	w.kind = kind
	w.reason = reason
	switch {
	case w.closed:
	case w.timer == nil:
		w.timer = time.AfterFunc(longWait, w.expire)
	case changed && w.reported:
		w.reported = false
		w.timer.Reset(longWait)
	}
}

func (w *Wait) expire() {
	w.mu.Lock()
	kind, reason, waits := w.kind, w.reason, w.timer != nil
	if waits {
		w.reported = true
		w.timer.Reset(reportEvery)
	}
	w.mu.Unlock()
	if waits {
		w.report(kind, reason)
	}
}

// End records that the request no longer waits.
func (w *Wait) End() {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.timer != nil {
		w.timer.Stop()
	}
	w.timer = nil
	w.reported = false
}

func (w *Wait) close() {
	w.mu.Lock()
	w.closed = true
	w.mu.Unlock()
	w.End()
}

// WaitReason describes the wait after an error for people, such as "waiting for capacity: ...".
func WaitReason(err error) string {
	message := err.Error()
	if wire, ok := errors.AsType[*connect.Error](err); ok {
		message = wire.Message()
	}
	if LacksCapacity(err) {
		return "waiting for capacity: " + message
	}
	// The remedy is for a caller that does not repeat the call by itself.
	return "waiting for the cluster: " + strings.TrimSuffix(message, "; "+problem.Of(err).GetRemedy())
}
