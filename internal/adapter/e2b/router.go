package e2b

import (
	"cmp"
	"context"
	"encoding/hex"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"

	"skerry.internal/client"
	"skerry.internal/internal/adapter/e2b/internal/access"
	"skerry.internal/internal/adapter/e2b/internal/protocol"
	"skerry.internal/internal/adapter/e2b/internal/sandboxes"
	"skerry.internal/internal/api/bearer"
	"skerry.internal/internal/api/origin"
	"skerry.internal/internal/telemetry/traceparent"
)

const (
	keyPrefix = "e2b_"

	headerSandbox = "E2b-Sandbox-Id"
	headerPort    = "E2b-Sandbox-Port"
	headerAccess  = "X-Access-Token"
	headerTraffic = "E2b-Traffic-Access-Token"

	// The listener itself serves these ports of every sandbox.
	envdPort, interpreterPort = 49983, 49999
)

// router authenticates a request and passes it to the part that serves it.
type router struct {
	cfg       protocol.Config
	api       *client.Client
	tokens    *access.Tokens
	monitor   *protocol.Monitor
	sandboxes *sandboxes.Service
	// keyed has the routes that need an API key, and open those that check their own credential.
	keyed, open *http.ServeMux
	// envd and interpreter have the routes of those ports.
	envd, interpreter *http.ServeMux
	// inFlight counts the requests.
	inFlight atomic.Int64
}

// ServeHTTP implements http.Handler.
func (h *router) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h.inFlight.Add(1)
	defer h.inFlight.Add(-1)
	r = r.WithContext(traceparent.With(origin.With(r.Context(), origin.Origin{Via: origin.E2B}), r.Header.Get("Traceparent")))
	var err error
	if to, ok := h.target(r); ok {
		err = h.toSandbox(w, r, to)
	} else {
		err = h.toControlPlane(w, r)
	}
	if err != nil {
		protocol.Fail(w, err)
	}
}

// target is a port of a sandbox. Only a token names the sandbox if instance is empty.
type target struct {
	instance string
	port     uint64
}

var hostPattern = regexp.MustCompile(`^([0-9]{1,5})-([a-z0-9]+)\.([^:]+)`)

func (h *router) target(r *http.Request) (to target, ok bool) {
	id, port := r.Header.Get(headerSandbox), cmp.Or(r.Header.Get(headerPort), strconv.Itoa(envdPort))
	domain, _, _ := strings.Cut(h.cfg.Domain, ":")
	if m := hostPattern.FindStringSubmatch(strings.ToLower(r.Host)); m != nil && m[3] == domain {
		port, id = m[1], m[2]
	}
	if to.port, _ = strconv.ParseUint(port, 10, 64); id != "" {
		to.instance = protocol.InstanceID(id)
	}
	return to, id != "" || r.Header.Get(headerAccess) != "" || r.URL.Path == "/files"
}

func (h *router) toControlPlane(w http.ResponseWriter, r *http.Request) error {
	if _, pattern := h.open.Handler(r); pattern != "" {
		h.open.ServeHTTP(w, r)
		return nil
	}
	if r.URL.Path == "/health" {
		w.WriteHeader(http.StatusOK)
		return nil
	}
	key := strings.TrimSpace(cmp.Or(r.Header.Get("X-API-Key"), strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")))
	if token, err := hex.DecodeString(strings.TrimPrefix(key, keyPrefix)); err == nil {
		key = string(token)
	}
	if key == "" || len(key) > 512 || strings.ContainsFunc(key, func(c rune) bool { return c <= ' ' || c > '~' }) {
		return protocol.Errorf(http.StatusUnauthorized, "the API key is not a Skerry token; set E2B_API_KEY to one from: skerry token create")
	}
	ctx, done := h.monitor.Watch(bearer.With(r.Context(), key), "")
	defer done()
	h.keyed.ServeHTTP(w, r.WithContext(ctx))
	return nil
}

func (h *router) toSandbox(w http.ResponseWriter, r *http.Request, to target) error {
	if to.port == 0 || to.port > 65535 {
		return protocol.Errorf(http.StatusBadRequest, "%s: use a port from 1 to 65535", headerPort)
	}
	ctx, err := h.authenticate(r, to)
	if err != nil {
		return err
	}
	s := protocol.SandboxOf(ctx)
	if to.instance != "" && to.instance != s.Instance {
		return protocol.Errorf(http.StatusUnauthorized, "the token is that of another sandbox; connect to this one")
	}
	ctx, done := h.monitor.Watch(ctx, s.Instance)
	defer done()
	health := to.port == envdPort && r.URL.Path == "/health"
	if s.AutoResume && !health {
		if err := h.sandboxes.Wake(ctx, s.Instance); err != nil {
			return protocol.FromProxy(s.Instance, protocol.Blame(ctx, err))
		}
	}
	if s.Pending != "" && !health {
		if err := h.sandboxes.AwaitReady(ctx, s.Pending, r.Header); err != nil {
			protocol.FailCall(w, r.WithContext(ctx), err)
			return nil
		}
	}
	switch r = r.WithContext(ctx); to.port {
	case envdPort:
		// A downloaded file must not run as a page of this origin.
		w.Header().Set("Content-Security-Policy", "sandbox")
		h.envd.ServeHTTP(w, r)
	case interpreterPort:
		h.interpreter.ServeHTTP(w, r)
	default:
		h.preview(w, r, uint32(to.port))
	}
	return nil
}

func (h *router) authenticate(r *http.Request, to target) (context.Context, error) {
	full, traffic := r.Header.Get(headerAccess), r.Header.Get(headerTraffic)
	switch {
	case to.port == envdPort && r.URL.Path == "/files" && r.URL.Query().Has("signature"):
		return h.tokens.Signed(r)
	case to.port == envdPort, to.port == interpreterPort && (full != "" || !strings.HasPrefix(r.URL.Path, "/contexts")):
		return h.tokens.Open(r.Context(), access.Full, full)
	case traffic != "":
		return h.tokens.Open(r.Context(), access.Traffic, traffic)
	case to.port != interpreterPort && h.cfg.PublicPreviews:
		return h.tokens.Public(r.Context(), to.instance)
	}
	return nil, protocol.Errorf(http.StatusForbidden, "the sandbox's ports need its traffic access token; send it in the header E2B-Traffic-Access-Token")
}
