package membership

import (
	"time"

	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	pki "skerry.internal/proto/identity"
	"skerry.internal/proto/problem"
)

type authorizer interface {
	RefuseDenied(peer pki.Peer) *problem.Error
	RefusePeer(peer pki.Peer, now time.Time) *problem.Error
}

type leadership interface {
	LeaderEndpoint() string
	Leads() bool
}

type runnerLinks interface {
	All() []*links.Link
	CutDenied(view state.Reader, now time.Time)
}
