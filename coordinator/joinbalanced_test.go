package coordinator

import (
	"context"
	"net/http/httptrace"
	"strings"
	"testing"
)

// Announcements and exchanges of addresses alternate, as does a round-robin balancer with two servers.
//
//skerry:test slow
func TestJoinWhenTheBalancerReturnsEveryAnnouncement(t *testing.T) {
	virtual(t, func(t *testing.T) {
		f := startFleet(t, 1)
		first := f.node("c1")
		balancer := strings.Replace(first.cfg.Listen, "127.0.0.1", "localhost", 1) // enrollment dials it directly
		second := f.add("c2", func(cfg *Config) {
			cfg.Cluster.Join = []string{"https://" + balancer}
			cfg.Cluster.JoinTokenFile = f.joinTokenFile("c2")
		})
		f.mu.Lock()
		f.balancers = map[string]func(context.Context) string{balancer: func(ctx context.Context) string {
			if announces := httptrace.ContextClientTrace(ctx) != nil; announces {
				return second.cfg.Listen
			}
			return first.cfg.Listen
		}}
		f.mu.Unlock()
		second.start()
		f.awaitVoters(2)
	})
}
