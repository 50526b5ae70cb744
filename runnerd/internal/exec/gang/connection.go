package gang

import (
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/api/superpod"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// current is how recently a coordinator must have called for the ranks' hosts to count as current.
const current = 5 * time.Second

// readyHosts returns the hosts of a gang that lacks nothing but its connection check, or nil.
func readyHosts(g *skerryv1.Gang) (hosts []*skerryv1.RankHost) {
	if g.Started || g.Stop != "" || len(g.Members) != int(g.GetNeed().GetNodes()) {
		return nil
	}
	for _, m := range g.Members {
		if m.Host == nil || m.Rank.Rank > 0 && m.Snapshot != g.Snapshot && g.Placements < maxRefreshes {
			return nil
		}
		hosts = append(hosts, m.Host)
	}
	if superpod.Alternate(hosts, superpod.Of) { // the coordinator places them again
		return nil
	}
	return hosts
}

// SameHosts reports whether two lists of hosts are equal.
func SameHosts(a, b []*skerryv1.RankHost) bool {
	return slices.EqualFunc(a, b, func(a, b *skerryv1.RankHost) bool { return proto.Equal(a, b) })
}

// Unchecked returns the hosts whose connections must be checked before the gang starts, or nil.
func (h *Head) Unchecked() []*skerryv1.RankHost {
	g, _ := h.Get()
	return readyHosts(g)
}

// Checked starts or refuses the gang, unless its hosts have changed. Without a coordinator, a
// failure proves nothing: a rank's daemon may have restarted, and listens on another port.
func (h *Head) Checked(hosts []*skerryv1.RankHost, failure error) {
	h.update(func(g *skerryv1.Gang) {
		switch {
		case !SameHosts(hosts, readyHosts(g)):
		case failure == nil:
			g.Started = true
		case time.Since(h.heard) < current:
			refuse(g, &skerryv1.Verdict{Kind: skerryv1.VerdictStartFailed, Detail: fmt.Sprintf(
				"%v; ask the operator to set network.policies.%s.interface to an interface that connects the runners, and to allow TCP between them", failure, g.Network)})
		}
	})
}
