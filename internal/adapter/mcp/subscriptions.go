package mcp

import (
	"context"
	"sync"

	"connectrpc.com/connect"
	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Inbox is what an agent should know of.
type Inbox interface {
	ReadInbox(context.Context, *connect.Request[skerryv1.ReadInboxRequest]) (*connect.Response[skerryv1.ReadInboxResponse], error)
	// Follow calls news when entries are waiting, and whenever there are new ones,
	// until ctx ends; that something is away for a while does not end it.
	Follow(ctx context.Context, news func())
}

// subscriptions tell clients of their inbox. The library says when a session
// subscribes; whether it is entered by then can be told only by what follows.
type subscriptions struct {
	inbox  Inbox
	server *sdk.Server

	mu      sync.Mutex
	watches map[*sdk.ServerSession]*watch
}

// watch is one session's subscription.
type watch struct {
	ctx  context.Context
	stop context.CancelFunc
	once sync.Once
}

func (s *subscriptions) options(o *sdk.ServerOptions) {
	o.SubscribeHandler = func(ctx context.Context, req *sdk.SubscribeRequest) error {
		if req.Params.URI != inboxURI {
			return problem.Invalid("uri", "subscribe to "+inboxURI, "only the inbox supports subscriptions")
		}
		ctx, stop := context.WithCancel(context.WithoutCancel(ctx)) // the request may end before the session
		s.mu.Lock()
		defer s.mu.Unlock()
		if old := s.watches[req.Session]; old != nil {
			old.stop()
		}
		s.watches[req.Session] = &watch{ctx: ctx, stop: stop}
		return nil
	}
	o.UnsubscribeHandler = func(_ context.Context, req *sdk.UnsubscribeRequest) error {
		s.end(req.Session)
		return nil
	}
}

// attach has the server tell when a subscription stands: after the answer to
// resources/subscribe, and when a subscriptions/listen is acknowledged.
func (s *subscriptions) attach(server *sdk.Server) {
	s.server = server
	server.AddReceivingMiddleware(s.beginAfter("resources/subscribe"))
	server.AddSendingMiddleware(s.beginAfter("notifications/subscriptions/acknowledged"))
}

func (s *subscriptions) beginAfter(name string) sdk.Middleware {
	return func(next sdk.MethodHandler) sdk.MethodHandler {
		return func(ctx context.Context, method string, req sdk.Request) (sdk.Result, error) {
			res, err := next(ctx, method, req)
			if session, ok := req.GetSession().(*sdk.ServerSession); ok && method == name && err == nil {
				s.begin(session)
			}
			return res, err
		}
	}
}

// begin follows the inbox for a session that subscribed to it.
func (s *subscriptions) begin(session *sdk.ServerSession) {
	s.mu.Lock()
	w := s.watches[session]
	s.mu.Unlock()
	if w == nil {
		return // it listens for something else
	}
	w.once.Do(func() {
		go s.inbox.Follow(w.ctx, func() {
			_ = s.server.ResourceUpdated(w.ctx, &sdk.ResourceUpdatedNotificationParams{URI: inboxURI})
		})
		go func() {
			_ = session.Wait()
			s.end(session)
		}()
	})
}

func (s *subscriptions) end(session *sdk.ServerSession) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if w := s.watches[session]; w != nil {
		w.stop()
		delete(s.watches, session)
	}
}
