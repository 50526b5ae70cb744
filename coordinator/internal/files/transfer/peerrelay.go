package transfer

import (
	"log/slog"
	"net/http"
	"net/http/httputil"
	"net/url"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/internal/base/relay"
	"skerry.internal/proto/link"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Relay carries data between runners that cannot reach each other.
type Relay struct {
	Links  links.Directory
	Refuse rpcerr.Writer
	Logger *slog.Logger
}

// ServeFetch relays what one runner reads from another over the link that the
// other dialled. The source checks the grant; this coordinator vouches for who asks.
func (s *Relay) ServeFetch() http.Handler {
	base, err := url.Parse(link.BaseURL)
	if err != nil {
		panic("coordinator: " + err.Error()) // it is a constant
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		source, reader := r.Header.Get(skerryv1.HeaderSource), auth.Caller(r.Context()).Subject
		live := s.Links.Open(source)
		if live == nil {
			s.Refuse(w, r, rpcerr.Unreachable(source))
			return
		}
		proxy := &httputil.ReverseProxy{
			Transport:     live.Conn,
			FlushInterval: -1, // a message at a time
			ErrorLog:      nil,
			Rewrite: func(p *httputil.ProxyRequest) {
				p.SetURL(base)
				p.Out.Header.Del("Authorization")
				p.Out.Header.Del(skerryv1.HeaderSource)
				p.Out.Header.Set(skerryv1.HeaderReceiver, reader)
			},
			ErrorHandler: func(w http.ResponseWriter, r *http.Request, err error) {
				s.Logger.DebugContext(r.Context(), "relay ended", "source", source, "reader", reader, "error", err)
				s.Refuse(w, r, rpcerr.Unreachable(source).Because(err))
			},
		}
		relay.Handler(proxy).ServeHTTP(w, r)
	})
}
