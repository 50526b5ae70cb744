package toolhost

import (
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"os"
	"path/filepath"
	"time"

	"skerry.internal/internal/api/toolspec"
	"skerry.internal/internal/base/relay"
	"skerry.internal/internal/telemetry/panics"
)

// serveAPI relays a socket in dir to the coordinator. Callers need their own token.
func serveAPI(dir string, coordinator http.RoundTripper) (*http.Server, error) {
	open, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	defer func() { _ = open.Close() }()
	// The real path may be too long for a socket address.
	path := fmt.Sprintf("/proc/self/fd/%d/%s", open.Fd(), filepath.Base(toolspec.APISocket))
	_ = os.Remove(path)
	ln, err := net.ListenUnix("unix", &net.UnixAddr{Name: path})
	if err != nil {
		return nil, err
	}
	ln.SetUnlinkOnClose(false)
	if err := os.Chmod(path, 0o666); err != nil {
		return nil, errors.Join(err, ln.Close())
	}
	var protocols http.Protocols
	protocols.SetHTTP1(true)
	protocols.SetUnencryptedHTTP2(true)
	proxy := &httputil.ReverseProxy{Rewrite: func(*httputil.ProxyRequest) {}, Transport: coordinator, FlushInterval: -1, ErrorLog: log.New(io.Discard, "", 0)}
	server := &http.Server{Protocols: &protocols, ReadHeaderTimeout: time.Minute, Handler: panics.Handler(nil, relay.Handler(proxy))}
	go func() { _ = server.Serve(ln) }() // ends with Close
	return server, nil
}
