package client

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"

	"skerry.internal/client/internal/failover"
	"skerry.internal/internal/api/bearer"
	"skerry.internal/internal/api/origin"
	"skerry.internal/internal/base/earlyresponse"
	"skerry.internal/internal/base/endpoint"
	"skerry.internal/internal/base/envproxy"
	"skerry.internal/internal/base/errorbody"
	"skerry.internal/internal/base/streambody"
	"skerry.internal/internal/format/textfile"
	"skerry.internal/internal/telemetry/traceparent"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// transport authenticates calls and sends them to an endpoint that responds.
type transport struct {
	token string
	// duplex insists on HTTP/2, which bidirectional streams need.
	calls, duplex http.RoundTripper
	pools         []*http.Transport
	// reached is set by the first successful response.
	reached atomic.Bool
}

func newTransport(cfg Config) (*transport, error) {
	calls := &http.Transport{Proxy: http.ProxyFromEnvironment, ForceAttemptHTTP2: true}
	if standard, ok := http.DefaultTransport.(*http.Transport); ok {
		calls = standard.Clone()
	}
	calls.Proxy, calls.OnProxyConnectResponse = envproxy.ExceptLocal(calls.Proxy), envproxy.ExplainRefusal
	calls.MaxIdleConnsPerHost = 64 // a listener makes many calls at a time
	if cfg.CAFile != "" {
		pem, err := textfile.Read(cfg.CAFile)
		if err != nil {
			return nil, fmt.Errorf("ca-file: %w", err)
		}
		pool := x509.NewCertPool()
		if !pool.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("ca-file: %s has no PEM certificate", cfg.CAFile)
		}
		calls.TLSClientConfig = &tls.Config{RootCAs: pool, MinVersion: tls.VersionTLS12}
	}
	if cfg.ClusterDir != "" && cfg.CAFile != "" {
		// The certificate has this name on whichever host the coordinator runs.
		calls.Proxy, calls.DialContext, calls.TLSClientConfig.ServerName = nil, cfg.place().Dialer(), "localhost"
		calls.MaxConnsPerHost = 4 // otherwise a burst of first calls starts one ssh each
	}
	if err := requireProof(calls, cfg); err != nil {
		return nil, err
	}
	duplex := calls.Clone()
	duplex.Protocols = new(http.Protocols)
	duplex.Protocols.SetHTTP2(true)
	duplex.Protocols.SetUnencryptedHTTP2(true)
	keepsRefusals := earlyresponse.ReadAhead{Next: earlyresponse.Keep(calls)}
	endpoints := splitEndpoints(cfg.Endpoint)
	return &transport{token: cfg.Token, calls: failover.New(endpoints, keepsRefusals), duplex: failover.New(endpoints, duplex), pools: []*http.Transport{calls, duplex}}, nil
}

// RoundTrip implements http.RoundTripper.
func (t *transport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+cmp.Or(bearer.Of(r.Context()), t.token))
	origin.Of(r.Context()).Write(r.Header)
	traceparent.Write(r.Context(), r.Header)
	next := t.calls
	if strings.HasSuffix(r.URL.Path, skerryv1connect.ExecutionServicePortForwardProcedure) {
		next = t.duplex
	}
	res, err := errorbody.Receive(next.RoundTrip(streambody.Guard(r)))
	if err == nil && res.StatusCode == http.StatusOK {
		t.reached.Store(true)
	}
	if err != nil && endpoint.Local(r.URL) {
		err = endpoint.LocalError{Err: err}
	}
	return res, err
}
