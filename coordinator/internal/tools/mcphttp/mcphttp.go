// Package mcphttp serves the MCP tools over HTTP.
package mcphttp

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"
	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/inprocess"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/exec/inbox"
	"skerry.internal/internal/adapter/mcp"
	"skerry.internal/proto/problem"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

type authorizer interface {
	ShareOf(id auth.Identity) string
}

type placer interface {
	Offered(id auth.Identity) (out []string)
	Serves(id auth.Identity, service string) bool
}

type (
	authorizationKey struct{}
	listeningKey     struct{}
)

// statelessSince is the version of the protocol from which on a client listens
// by a request that stays open, so that it needs no session.
const statelessSince = "2026-07-28"

// largeMessage is the size in bytes from which on messages wait for each other
// alone: reading one may take longer than a hundred others.
const largeMessage = 64 << 10

// listens reports whether a message asks to hear of changes.
func listens(body []byte) bool {
	const method = "subscriptions/listen"
	return bytes.Contains(body, []byte(method)) && parseMCPEnvelope(body).Method == method
}

// Adapter serves MCP over HTTP as a client of the API.
type Adapter struct {
	Authorizer authorizer
	Placer     placer
	Seen       *inbox.Seen
	Inbox      Follower
	Version    string
	// KeepAlive is the interval at which an unfinished response gets filler.
	KeepAlive time.Duration
}

// ServeMCP offers the agents' tools. What a tool does are calls of the API with
// the caller's own token, which go to calls and are checked there like all.
func (a *Adapter) ServeMCP(calls http.Handler) http.Handler {
	servers := &mcpServers{c: a, clients: a.mcpClients(asCaller{calls}), known: make(map[string]*sdk.Server)}
	next := mcp.HTTP(servers.choose)
	turns, large := newMCPTurns(), newMCPTurns()
	deliveries := &mcpDeliveries{seen: a.Seen}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		selection, err := mcp.ParseSelection(r.URL.Query())
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		// Who sends slowly waits without a turn.
		body, err := io.ReadAll(r.Body)
		if problem.Of(err).GetRetryable() {
			http.Error(w, err.Error(), http.StatusTooManyRequests)
			return
		}
		if err != nil {
			http.Error(w, "the request is incomplete or too large", http.StatusBadRequest)
			return
		}
		key := a.Authorizer.ShareOf(auth.Caller(r.Context()))
		queue := turns
		if len(body) > largeMessage {
			queue = large
		}
		turn, end, err := queue.begin(r.Context(), key)
		defer end()
		if err != nil {
			return // the caller is gone
		}
		deliveries.abandonCancelled(r.Context(), body)
		listening := listens(body)
		kept := newKeptResponse(w, listening || mcp.WantsEvents(r.Header, body))
		defer task.Repeat(a.KeepAlive, kept.keepAlive)()
		delivery, delivered := deliveries.begin(r.Context(), kept, body)
		defer delivered()
		if listening {
			turn.give() // it stays open, and works for nobody meanwhile
		}
		r = r.WithContext(context.WithValue(context.WithValue(r.Context(), mcpTurnKey{}, turn), listeningKey{}, listening))
		authorization := r.Header.Get("Authorization")
		_, secret, _ := strings.Cut(authorization, " ")
		ctx := context.WithValue(r.Context(), authorizationKey{}, authorization)
		id := auth.Caller(ctx)
		ctx = mcp.WithRequest(ctx, selection, id.Policy, func(service string) bool { return a.Placer.Serves(id, service) })
		ctx = inbox.DeferSeen(ctx, delivery.include)
		next(mcpWriter{delivery, turn}, r.WithContext(mcp.WithSecret(ctx, strings.TrimSpace(secret))), body)
	})
}

// mcpServers has one server for each choice of tools, of which there are few.
type mcpServers struct {
	c       *Adapter
	clients mcp.Clients

	mu    sync.Mutex
	known map[string]*sdk.Server
}

// choose gives the server with the tools that the caller's token may use and
// that some runner serves.
func (s *mcpServers) choose(r *http.Request) *sdk.Server {
	offered := s.c.Placer.Offered(auth.Caller(r.Context()))
	// Without a log: each request would be a session there that comes and goes.
	cfg := mcp.Config{Version: s.c.Version, Offers: func(permission string) bool { return slices.Contains(offered, permission) }}
	if listening, _ := r.Context().Value(listeningKey{}).(bool); listening {
		// One for this request alone, as who listens to a server hears all that it says.
		cfg.Subscriptions, cfg.Offers = mcp.Subscribed, func(string) bool { return false }
		return mcp.NewServer(s.clients, cfg)
	}
	if r.Header.Get("Mcp-Protocol-Version") >= statelessSince {
		cfg.Subscriptions = mcp.SubscribedElsewhere
	}
	key := fmt.Sprint(offered, cfg.Subscriptions)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.known[key] == nil {
		s.known[key] = mcp.NewServer(s.clients, cfg)
	}
	return s.known[key]
}

const base = inprocess.BaseURL

// Connection implements mcp.Connector.
func (p asCaller) Connection() (connect.HTTPClient, string, connect.ClientOption) {
	return p, base, connect.WithClientOptions()
}

func (a *Adapter) mcpClients(h asCaller) mcp.Clients {
	executions := rpc.NewExecutionServiceClient(h, base)
	return mcp.Clients{API: h, Starter: executions, Executions: executions, Files: rpc.NewFileServiceClient(h, base), Timers: rpc.NewTimerServiceClient(h, base),
		Transfers: rpc.NewTransferServiceClient(h, base), Environments: rpc.NewEnvironmentServiceClient(h, base), NPU: rpc.NewNPUServiceClient(h, base),
		Outputs: rpc.NewOutputServiceClient(h, base), Artifacts: rpc.NewArtifactServiceClient(h, base), Inbox: followedInbox{rpc.NewInboxServiceClient(h, base), a.Inbox}}
}

// followedInbox is the inbox of who made the request whose context a call has.
type followedInbox struct {
	rpc.InboxServiceClient
	Follower
}

// Follower reports new entries in the caller's inbox.
type Follower interface {
	Follow(ctx context.Context, news func())
}

// asCaller makes calls on a handler, as who made the request whose
// context they have.
type asCaller struct{ handler http.Handler }

// Do implements connect.HTTPClient.
func (p asCaller) Do(r *http.Request) (*http.Response, error) {
	authorization, _ := r.Context().Value(authorizationKey{}).(string)
	r = r.Clone(auth.FromTool(r.Context()))
	r.Header.Set("Authorization", authorization)
	var res *http.Response
	send := inprocess.Unary
	if r.URL.Path == rpc.InstanceFileServiceDownloadInstanceFileProcedure { // it can be of any size
		send = streamed
	}
	err := outOfTurn(r.Context(), func() { res = send(p.handler, r) }) //nolint:bodyclose // Connect closes it
	if err = cmp.Or(err, r.Context().Err()); err != nil {
		return nil, err
	}
	return res, nil
}

// streamed returns a response whose reader does not hold its turn while it waits.
func streamed(handler http.Handler, r *http.Request) *http.Response {
	res := inprocess.Stream(handler, r)
	res.Body = turnlessBody{res.Body, r}
	return res
}

type turnlessBody struct {
	io.ReadCloser
	of *http.Request
}

// Read implements io.Reader.
func (b turnlessBody) Read(p []byte) (n int, err error) {
	lost := outOfTurn(b.of.Context(), func() { n, err = b.ReadCloser.Read(p) })
	return n, cmp.Or(lost, err)
}
