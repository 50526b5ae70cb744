// Package panics logs and counts the panics that a program survives. The count is
// per process, like the Go runtime's own metrics.
package panics

import (
	"cmp"
	"fmt"
	"log/slog"
	"net/http"
	"runtime/debug"
	"sync/atomic"
)

var total atomic.Uint64

// Total returns the number of panics that were reported.
func Total() uint64 { return total.Load() }

// Report logs and counts the result of recover. Call it in the deferred function, where
// the stack still has the cause. A nil log means the default logger, and attrs are further
// attributes of the record. [http.ErrAbortHandler] is no fault, and is ignored.
func Report(log *slog.Logger, where string, value any, attrs ...any) {
	if value != http.ErrAbortHandler { //nolint:errorlint // net/http compares it in the same way
		ReportText(log, where, fmt.Sprint(value), string(debug.Stack()), attrs...)
	}
}

// ReportText is Report for a panic that a library or another process recovered.
func ReportText(log *slog.Logger, where, value, stack string, attrs ...any) {
	total.Add(1)
	cmp.Or(log, slog.Default()).With(attrs...).Error("recovered from a panic", "where", where, "panic", value, "stack", stack)
}

// Handler reports the panics of next, and aborts the response as net/http does. On its
// own, net/http counts nothing and logs them at the level of failed TLS handshakes.
func Handler(log *slog.Logger, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer func() {
			if value := recover(); value != nil {
				Report(log, fmt.Sprintf("%.16s %.200s", r.Method, r.URL.Path), value)
				panic(http.ErrAbortHandler)
			}
		}()
		next.ServeHTTP(w, r)
	})
}
