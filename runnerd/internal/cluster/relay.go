package cluster

import (
	"context"
	"crypto/tls"
	"errors"
	"net/http"
	"net/url"
	"sync"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
	"skerry.internal/runnerd/peerrpc"
	"skerry.internal/runnerd/transfer"
)

// Relay is the coordinator that this runner is linked to, as a way to others.
type Relay struct {
	mu        sync.Mutex
	endpoint  string
	token     func() (string, error) // nil: the certificate says who calls
	transport *http.Transport
	anonymous *http.Transport // presents no certificate
}

var errNoLink = errors.New("no coordinator is linked")

// prepare sets what calls are made with, before the first link and after a reload.
func (w *Relay) prepare(trust *tls.Config, token func() (string, error), proxy func(*url.URL) (*url.URL, error)) {
	transport := peerrpc.NewTransport(trust)
	transport.Protocols.SetUnencryptedHTTP2(true) // for a coordinator on loopback
	if proxy != nil {
		transport.Proxy = func(r *http.Request) (*url.URL, error) { return proxy(r.URL) }
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.transport != nil { // after a reload
		w.transport.CloseIdleConnections()
		w.anonymous.CloseIdleConnections()
	}
	w.token, w.transport = token, transport
	w.anonymous = transport.Clone()
	if c := w.anonymous.TLSClientConfig; c != nil {
		c.Certificates, c.GetClientCertificate, c.ClientSessionCache = nil, nil, nil
	}
}

func (w *Relay) onLink(endpoint string, up bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.endpoint = ""
	if up {
		w.endpoint = endpoint
	}
}

// Way returns a client of the linked coordinator, with this runner's credentials.
func (w *Relay) Way() (transfer.Relay, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.endpoint == "" || w.transport == nil {
		return transfer.Relay{}, errNoLink
	}
	return transfer.Relay{URL: w.endpoint, Client: bearerClient{peerrpc.HTTPClient(w.transport), w.token}}, nil
}

// RoundTrip sends a request to the linked coordinator without this runner's credentials.
func (w *Relay) RoundTrip(r *http.Request) (*http.Response, error) {
	w.mu.Lock()
	endpoint, transport := w.endpoint, w.anonymous
	w.mu.Unlock()
	to, err := url.Parse(endpoint)
	if err != nil || endpoint == "" {
		return nil, errNoLink
	}
	r = r.Clone(r.Context())
	r.URL.Scheme, r.URL.Host, r.Host = to.Scheme, to.Host, to.Host
	return transport.RoundTrip(r)
}

func (w *Relay) close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.transport != nil {
		w.transport.CloseIdleConnections()
		w.anonymous.CloseIdleConnections()
	}
}

// bearerClient adds this runner's token, where it has one.
type bearerClient struct {
	next  *http.Client
	token func() (string, error)
}

// Do implements connect.HTTPClient.
func (c bearerClient) Do(r *http.Request) (*http.Response, error) {
	if c.token != nil {
		token, err := c.token()
		if err != nil {
			return nil, err
		}
		r.Header.Set("Authorization", "Bearer "+token)
	}
	return c.next.Do(r)
}

// admitPatience is how long one coordinator gets to admit a lease. skerry-lease then asks again.
const admitPatience = 10 * time.Second

// AdmitLease hides errors that can have the coordinator's address.
func (w *Relay) AdmitLease(ctx context.Context, req *skerryv1.AdmitLeaseRequest) error {
	ctx, cancel := context.WithTimeout(ctx, admitPatience)
	defer cancel()
	to, err := w.Way()
	if err == nil {
		_, err = skerryv1connect.NewLeaseServiceClient(to.Client, to.URL).AdmitLease(ctx, connect.NewRequest(req))
	}
	if reason := problem.Of(err).GetReason(); err == nil || reason == problem.PermissionDenied || reason == problem.QuotaExceeded || reason == problem.DeletionPending {
		return err
	}
	return problem.New(connect.CodeUnavailable, problem.RunnerUnreachable, "", "no coordinator responds to the runner").Retry()
}
