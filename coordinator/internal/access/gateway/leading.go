package gateway

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"strconv"
	"time"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/access/rules"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/cluster/consensus"
	"skerry.internal/internal/api/options"
	pki "skerry.internal/proto/identity"
	"skerry.internal/proto/link"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// LeaderWait is how long a call waits for a leader.
	LeaderWait = 5 * time.Second
	// headerNotLeader in an answer says that nothing was done with the call.
	headerNotLeader = "Skerry-Not-Leader"
)

// Proxy passes calls to the leader.
type Proxy struct {
	Node       *consensus.Node
	Leadership *consensus.Leadership
	PeersHTTP1 http.RoundTripper
	Peers      http.RoundTripper
	Refuse     rpcerr.Writer
	Logger     *slog.Logger
	Background context.Context // ends when the coordinator closes
	LeaderWait time.Duration
	relayed    task.Registry[context.CancelCauseFunc] // calls passed on, by endpoint
}

// Leading lets a call pass on the leader, where nobody else can lead at the
// moment of its coming, and passes it on to the leader elsewhere. So whatever
// is decided behind it, who the caller is included, rests on all acknowledged
// changes (F46).
func (s *Proxy) Leading(next http.Handler) http.Handler {
	proxy := s.Duplex(s.newLeaderProxy())
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if rules.For(r.URL.Path).GetRoute() == skerryv1.Route_ROUTE_LOCAL {
			next.ServeHTTP(w, r)
			return
		}
		if t := s.Leadership.ConfirmedTenure(r.Context()); t != nil {
			ctx, cancel := t.Until(r.Context())
			defer cancel()
			w.Header().Set(options.LevelHeader, strconv.Itoa(int(options.Level())))
			next.ServeHTTP(w, r.WithContext(ctx))
			return
		}
		switch {
		case r.Context().Err() != nil:
			s.Refuse(w, r, rpcerr.From(r.Context().Err()))
		case s.Node.Lone || forwarded(r):
			w.Header().Set(headerNotLeader, "1")
			s.Refuse(w, r, s.Node.NotLeader("this coordinator is not the leader"))
		case r.URL.Path == link.Path && r.Header.Get(link.HeaderDirect) != "" && s.Leadership.LeaderEndpoint() != "":
			// A runner that can reach the leader itself needs no relay.
			w.Header().Set(link.HeaderLeader, s.Leadership.LeaderEndpoint())
			http.Error(w, "another coordinator is the leader", http.StatusMisdirectedRequest)
		default:
			proxy.ServeHTTP(w, r)
		}
	})
}

// forwarded reports whether another coordinator passed a call on.
func forwarded(r *http.Request) bool {
	peer, ok := pki.PeerOf(r.TLS)
	return ok && peer.Role == pki.RoleCoordinator && r.Header.Get(auth.HeaderPeerRole) != ""
}

// ended words the end of a call under way when leadership is lost.
func ended(path string, cause error) *problem.Error {
	if rules.For(path).Reads() || path == link.Path {
		return rpcerr.NotLeader("leadership changed during the call").Because(cause)
	}
	return rpcerr.OutcomeUnknown("leadership changed during the call").Because(cause)
}

// worded gives errors of calls that ended with the tenure their typed form.
func worded(ctx context.Context, path string, err error) error {
	var known *problem.Error
	if err == nil || errors.As(err, &known) || !errors.Is(context.Cause(ctx), consensus.ErrLeadershipLost) {
		return err
	}
	return ended(path, err)
}
