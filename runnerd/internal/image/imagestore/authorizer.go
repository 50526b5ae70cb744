package imagestore

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"

	"github.com/containerd/containerd/v2/core/remotes/docker/auth"
)

// authorizer responds to the challenges of a registry, and of the hosts that it redirects to.
// Those get no credentials, or a redirect could reach an image that is not allowed.
type authorizer struct {
	next   http.RoundTripper
	tokens *http.Client
	origin string
	login  login
	scope  string

	mu sync.Mutex
	// headers has the value of Authorization for each origin.
	headers map[string]string
}

func originOf(u *url.URL) string { return u.Scheme + "://" + addressOf(u) }

func addressOf(u *url.URL) string {
	port := "443"
	if u.Scheme == "http" {
		port = "80"
	}
	return net.JoinHostPort(strings.ToLower(u.Hostname()), cmp.Or(u.Port(), port))
}

// RoundTrip takes only requests without a body.
func (a *authorizer) RoundTrip(req *http.Request) (*http.Response, error) {
	origin := originOf(req.URL)
	a.mu.Lock()
	header := a.headers[origin]
	a.mu.Unlock()
	res, err := a.send(req, header)
	if err != nil || res.StatusCode != http.StatusUnauthorized {
		return res, err
	}
	refusal := statusOf(res)
	_ = res.Body.Close()
	header, err = a.respond(req.Context(), origin, auth.ParseAuthHeader(res.Header))
	if err != nil {
		return nil, err
	}
	if header == "" {
		return nil, refusal
	}
	a.mu.Lock()
	a.headers[origin] = header
	a.mu.Unlock()
	return a.send(req, header)
}

func (a *authorizer) send(req *http.Request, header string) (*http.Response, error) {
	if header != "" {
		req = req.Clone(req.Context())
		req.Header.Set("Authorization", header)
	}
	return a.next.RoundTrip(req)
}

// respond returns a value for Authorization, or "".
func (a *authorizer) respond(ctx context.Context, origin string, challenges []auth.Challenge) (string, error) {
	var l login
	if origin == a.origin {
		l = a.login
	}
	if l.err != nil {
		return "", l.err
	}
	for _, c := range challenges {
		switch {
		case c.Scheme == auth.BearerAuth && l.RegistryToken != "":
			return "Bearer " + l.RegistryToken, nil
		case c.Scheme == auth.BearerAuth:
			o := auth.TokenOptions{Realm: c.Parameters["realm"], Service: c.Parameters["service"], Scopes: strings.Fields(c.Parameters["scope"])}
			if !slices.Contains(o.Scopes, a.scope) {
				o.Scopes = append(o.Scopes, a.scope)
			}
			token, err := a.fetchToken(ctx, o, l)
			if err != nil {
				return "", &tokenError{o.Realm, err}
			}
			return "Bearer " + token, nil
		case c.Scheme == auth.BasicAuth && l.Username != "":
			return l.basic(), nil
		}
	}
	return "", nil
}

func (l login) basic() string {
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(l.Username+":"+l.Password))
}

// fetchToken uses OAuth 2 for an identity token, and for a service that has nothing else.
func (a *authorizer) fetchToken(ctx context.Context, o auth.TokenOptions, l login) (string, error) {
	header := http.Header{"User-Agent": {userAgent}}
	o.Secret = l.IdentityToken
	if l.IdentityToken == "" {
		withLogin := header.Clone()
		if l.Username != "" || l.Password != "" {
			withLogin.Set("Authorization", l.basic())
		}
		res, err := auth.FetchToken(ctx, a.tokens, withLogin, o)
		if err == nil {
			return res.Token, nil
		}
		var status *statusError
		if l.Password == "" || !errors.As(err, &status) || status.code != http.StatusNotFound && status.code != http.StatusMethodNotAllowed {
			return "", err
		}
		o.Username, o.Secret = l.Username, l.Password
	}
	res, err := auth.FetchTokenWithOAuth(ctx, a.tokens, header, userAgent, o)
	if err != nil {
		return "", err
	}
	return res.AccessToken, nil
}

// tokenError is a failure of a token service.
type tokenError struct {
	realm string
	err   error
}

func (e *tokenError) Unwrap() error { return e.err }

func (e *tokenError) Error() string {
	cause := e.err
	var request *url.Error
	if errors.As(cause, &request) {
		cause = request.Err
	}
	realm, err := url.Parse(e.realm)
	if err != nil || realm.Host == "" {
		return "it names no valid token service"
	}
	return fmt.Sprintf("its token service %.100s: %v", realm.Host, cause)
}
