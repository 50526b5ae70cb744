package toolhost

import (
	"io"
	"log"
	"net/http"
	"net/http/httputil"
	"path/filepath"
	"time"

	"skerry.internal/internal/api/toolspec"
	"skerry.internal/internal/base/relay"
	"skerry.internal/internal/linux/dirsocket"
	"skerry.internal/internal/telemetry/panics"
)

// serveAPI relays a socket in dir to the coordinator. Callers need their own token.
func serveAPI(dir string, coordinator http.RoundTripper) (*http.Server, error) {
	ln, err := dirsocket.Listen("unix", dir, filepath.Base(toolspec.APISocket))
	if err != nil {
		return nil, err
	}
	var protocols http.Protocols
	protocols.SetHTTP1(true)
	protocols.SetUnencryptedHTTP2(true)
	proxy := &httputil.ReverseProxy{Rewrite: func(*httputil.ProxyRequest) {}, Transport: coordinator, FlushInterval: -1, ErrorLog: log.New(io.Discard, "", 0)}
	server := &http.Server{Protocols: &protocols, ReadHeaderTimeout: time.Minute, Handler: panics.Handler(nil, relay.Handler(proxy))}
	go func() { _ = server.Serve(ln) }() // ends with Close
	return server, nil
}
