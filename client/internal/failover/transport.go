// Package failover sends API calls to whichever coordinator of a list responds.
//
// A call may legitimately stay silent for a long time, so its duration says
// nothing about the endpoint. Separate probes of /readyz do: one before a call is
// sent, and more while it is silent.
package failover

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"path"
	"sync/atomic"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// errLost marks a call that was sent and may have taken effect.
var errLost = errors.New("the call may have taken effect")

// repeatable reports whether a procedure is sent again without asking the caller.
// Of the idempotent changes only terminal input is: another, such as a restore,
// could undo what happened in between.
func repeatable(procedure string) bool {
	service, name := path.Split(procedure)
	method, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(path.Base(service) + "." + name))
	if err != nil {
		return false
	}
	rule, _ := proto.GetExtension(method.Options(), skerryv1.E_Rule).(*skerryv1.Rule)
	return rule.GetEffect() == skerryv1.Effect_EFFECT_READ || name == "WriteInput" || name == "ResizeTerminal"
}

type transport struct {
	endpoints []*endpoint
	next      http.RoundTripper
	// current is the index of the endpoint to try first.
	current atomic.Int64
}

// New returns a transport that ignores a request's host and uses one of the
// endpoints. It fails a call whose endpoint is silent for finalSilence.
func New(endpoints []string, next http.RoundTripper) http.RoundTripper {
	t := &transport{next: next}
	for _, text := range endpoints {
		if u, err := url.Parse(text); err == nil {
			t.endpoints = append(t.endpoints, &endpoint{index: len(t.endpoints), url: u, via: next})
		}
	}
	if len(t.endpoints) == 0 {
		return next
	}
	return t
}

// RoundTrip implements http.RoundTripper.
func (t *transport) RoundTrip(r *http.Request) (*http.Response, error) {
	if len(t.endpoints) == 1 {
		return t.send(r, r.Body, t.endpoints[0], false)
	}
	safe := repeatable(r.URL.Path)
	body := r.Body
	for left := len(t.endpoints) - 1; ; left-- {
		to, err := t.choose(r.Context(), safe)
		if err != nil {
			if body != nil {
				_ = body.Close()
			}
			return nil, err
		}
		res, err := t.send(r, body, to, safe)
		if err == nil || r.Context().Err() != nil {
			return res, err
		}
		t.leave(to)
		if !safe && !unsent(err) {
			return nil, fmt.Errorf("%s: %w; %w", to.url, err, errLost)
		}
		if left == 0 || r.GetBody == nil {
			return nil, err
		}
		if body, err = r.GetBody(); err != nil {
			return nil, err
		}
	}
}

// unsent reports whether a call failed before it had a connection.
func unsent(err error) bool {
	var op *net.OpError
	unreachable := errors.As(err, &op) && op.Op == "dial"
	return unreachable || errors.As(err, new(*tls.CertificateVerificationError))
}

// choose probes before every call that could not be sent again.
func (t *transport) choose(ctx context.Context, safe bool) (*endpoint, error) {
	order := t.from(int(t.current.Load()))
	if safe && order[0].silence() < probeInterval {
		return order[0], nil
	}
	to, err := firstReady(ctx, order)
	if err == nil {
		t.current.Store(int64(to.index))
	}
	return to, err
}

// from lists all endpoints, beginning at index first.
func (t *transport) from(first int) (order []*endpoint) {
	return append(append(order, t.endpoints[first:]...), t.endpoints[:first]...)
}

// leave makes later calls try e last.
func (t *transport) leave(e *endpoint) {
	t.current.CompareAndSwap(int64(e.index), int64((e.index+1)%len(t.endpoints)))
}

func (t *transport) send(r *http.Request, body io.ReadCloser, to *endpoint, safe bool) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(r.Context())
	out := r.Clone(ctx)
	out.URL.Scheme, out.URL.Host, out.Host, out.Body = to.url.Scheme, to.url.Host, "", body
	if body != nil && r.GetBody == nil {
		out.Body = &watchedBody{ReadCloser: body, from: to}
	}
	w := &watchdog{transport: t, on: to}
	w.resumable.Store(safe || ctx.Value(keyedCall{}) != nil)
	go w.run(ctx, cancel)
	res, err := t.next.RoundTrip(out)
	if err != nil {
		err = explain(ctx, err)
		cancel(nil)
		return nil, err
	}
	w.resumable.Store(resumedByCaller.MatchString(r.URL.Path))
	res.Body = &responseBody{watchedBody{res.Body, to}, func(err error) error { return explain(ctx, err) }, cancel}
	return res, nil
}
