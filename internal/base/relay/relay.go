// Package relay lets an HTTP handler pass a request's body on while it writes the response.
package relay

import "net/http"

// Handler wraps a reverse proxy, whose transport reads the request's body in a goroutine of its own.
//
// An HTTP/1 server that will reuse a connection discards the rest of the body when the response
// starts. If the end of a chunked body has not arrived by then, the transport fails and cuts the
// response short. Such a connection is therefore not reused.
//
// ResponseController.EnableFullDuplex is no alternative. If a handler returns before the body's end,
// net/http leaves a read pending, and the next request's body panics in the transport's goroutine.
func Handler(proxy http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor == 1 && r.ContentLength < 0 {
			w.Header().Set("Connection", "close")
		}
		proxy.ServeHTTP(w, r)
	})
}
