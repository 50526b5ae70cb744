package main

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"skerry.internal/cmd/runnerd/internal/pilot"
	"skerry.internal/internal/base/endpoint"
	"skerry.internal/internal/base/envproxy"
	"skerry.internal/internal/format/textfile"
	"skerry.internal/proto/enroll"
	"skerry.internal/proto/identity"
	"skerry.internal/runnerd"
)

const pilotJoinTimeout = 2 * time.Minute

// join gets the pilot's certificate, and makes the endpoint that responded the first in cfg.
func (o *pilotOptions) join(ctx context.Context, job pilot.Job, cfg *runnerd.Config) error {
	token, err := textfile.Token(o.tokenFile)
	if err != nil {
		return fmt.Errorf("join token: %w; a script starts one pilot, and compute nodes must see the pool's state_dir", err)
	}
	id, err := identity.Open(filepath.Join(cfg.DataDir, "tls"))
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, pilotJoinTimeout)
	defer cancel()
	endpoints := func() []string { return distinct(append(endpoint.Listed(cfg.CoordinatorsFile), cfg.Coordinators...)) }
	transport, err := pinnedTransport(token, cfg.Proxy)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(endpoints(), func(e string) bool { return usesProxy(transport, e) }) {
		job.NetworkRemedy = "it uses an HTTP proxy, so set proxy: none in the pilots' configuration, or " + job.NetworkRemedy
	}
	reached, err := job.Reach(ctx, transport, endpoints)
	if err != nil {
		return err
	}
	cfg.Coordinators = distinct(append([]string{reached}, cfg.Coordinators...))
	err = enroll.Join(ctx, id, token, enroll.Config{Name: cfg.Name, Endpoints: func() []string { return distinct(append([]string{reached}, endpoints()...)) },
		Proxy: joinProxy(cfg.Proxy), Logger: cfg.Log.New(os.Stderr)})
	if err != nil {
		return fmt.Errorf("join %s: %w", strings.Join(cfg.Coordinators, ","), err)
	}
	_ = os.Remove(o.tokenFile) // it is spent, and the directory may be read-only here
	return nil
}

// pinnedTransport connects only to servers of the CA that a join token names.
func pinnedTransport(token, proxySetting string) (*http.Transport, error) {
	parts := strings.Split(token, ".")
	if len(parts) != 4 {
		return nil, enroll.ErrToken
	}
	transport := &http.Transport{TLSClientConfig: identity.PinnedTLS(parts[1]), DisableKeepAlives: true, OnProxyConnectResponse: envproxy.ExplainRefusal}
	if proxy := joinProxy(proxySetting); proxy != nil {
		transport.Proxy = func(r *http.Request) (*url.URL, error) { return proxy(r.URL) }
	}
	return transport, nil
}

func usesProxy(transport *http.Transport, endpoint string) bool {
	target, err := url.Parse(endpoint)
	if err != nil || transport.Proxy == nil {
		return false
	}
	proxy, _ := transport.Proxy(&http.Request{URL: target}) // the connection reports an error
	return proxy != nil
}

// distinct keeps the first occurrence of each entry.
func distinct(list []string) (out []string) {
	for _, entry := range list {
		if !slices.Contains(out, entry) {
			out = append(out, entry)
		}
	}
	return out
}
