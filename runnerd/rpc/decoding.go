package rpc

import (
	"net/http"

	"skerry.internal/internal/format/decodelimit"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// parsing is for dependency files and locks, which can take seconds. A family uses
// only one of its places, so it cannot block the others.
var parsing = decodelimit.NewWideGate(2)

// The process decodes one input of each of these kinds at a time.
var (
	checking  = decodelimit.NewGate() // job configs
	unpacking = decodelimit.NewGate() // skill archives; it also serializes changes of their cache
)

// byFamily makes an agent share its turns at the decoders with its descendants.
func byFamily(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		next.ServeHTTP(w, r.WithContext(decodelimit.WithCaller(r.Context(), r.Header.Get(skerryv1.HeaderFamily))))
	})
}
