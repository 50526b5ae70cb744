package e2b

import (
	"context"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"strconv"
	"strings"

	"skerry.internal/internal/adapter/e2b/internal/protocol"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/base/relay"
	"skerry.internal/proto/problem"
)

// preview passes a request, or a WebSocket, to a port of its sandbox. Each has a connection of
// its own, so the API checks and audits each.
func (h *router) preview(w http.ResponseWriter, r *http.Request, port uint32) {
	s := protocol.SandboxOf(r.Context())
	proxy := httputil.ReverseProxy{
		Rewrite: func(p *httputil.ProxyRequest) {
			p.Out.URL.Scheme, p.Out.URL.Host, p.Out.URL.RawQuery = "http", "sandbox", r.URL.RawQuery
			p.SetXForwarded()
			if s.MaskHost != "" {
				p.Out.Host = strings.ReplaceAll(s.MaskHost, "${PORT}", strconv.Itoa(int(port)))
			}
			for _, name := range []string{headerTraffic, headerSandbox, headerPort} {
				p.Out.Header.Del(name)
			}
		},
		Transport: &http.Transport{DisableKeepAlives: true, DisableCompression: true, MaxResponseHeaderBytes: 256 << 10,
			DialContext: func(context.Context, string, string) (net.Conn, error) {
				return instanceio.Dial(r.Context(), h.api.Executions, s.Instance, port)
			}},
		FlushInterval: -1,
		ErrorLog:      log.New(io.Discard, "", 0),
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			if p := problem.Of(err); p == nil || p.Reason == problem.PortClosed {
				err = protocol.PortClosed(s.Instance, port)
			}
			protocol.Fail(w, protocol.FromProxy(s.Instance, err))
		},
	}
	relay.Handler(&proxy).ServeHTTP(w, r)
}
