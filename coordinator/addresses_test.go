package coordinator

import (
	"crypto/tls"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"skerry.internal/coordinator/ca"
	"skerry.internal/coordinator/internal/cluster/consensus"
	"skerry.internal/coordinator/internal/cluster/membership"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/internal/testkit/waittest"
	pki "skerry.internal/proto/identity"
)

// moveSubnet edits a stopped node's configuration as an admin would.
func (n *node) moveSubnet() {
	move := strings.NewReplacer("127.0.0.1:", "127.0.1.1:").Replace
	c := &n.cfg
	c.Listen, c.Advertise, c.Cluster.Listen = move(c.Listen), move(c.Advertise), move(c.Cluster.Listen)
	if len(c.Cluster.Join) > 0 {
		c.Cluster.Join = []string{move(c.Cluster.Join[0])}
	}
}

// certify installs a certificate of n's cluster that is valid for two minutes.
func (n *node) certify(t *testing.T, id *pki.Identity, peer pki.Peer, issued time.Time) {
	t.Helper()
	key := n.state.Read().Authority().GetKeys()[0]
	authority, err := ca.Load(key.GetCertificate(), key.GetKey())
	if err != nil {
		t.Fatal(err)
	}
	request, err := id.Request(peer.Name)
	if err != nil {
		t.Fatal(err)
	}
	peer.Cluster = n.ClusterID()
	cert, err := authority.Sign(request, peer, n.cfg.hosts(), issued, 2*time.Minute)
	if err == nil {
		err = id.Install(cert, authority.PEM())
	}
	if err != nil {
		t.Fatal(err)
	}
}

//skerry:test slow
func TestStoppedClusterFormsAgain(t *testing.T) {
	cases := map[string]struct{ move, expire, snapshot bool }{
		"in another subnet":                   {move: true},
		"in another subnet, from a snapshot":  {move: true, snapshot: true},
		"with expired certificates":           {expire: true},
		"in another subnet, after the expiry": {move: true, expire: true},
	}
	for _, name := range suitetest.Sample(t, 2, slices.Sorted(maps.Keys(cases))) {
		tt := cases[name]
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				f := startFleet(t, 3)
				secret, nodes := f.mustToken("agent", "ann"), f.running()
				for _, n := range nodes {
					waittest.Until(f.t, n.name+" knows all members", func() bool { return len(n.state.Read().Members()) == 3 })
					if tt.snapshot {
						waittest.Until(f.t, n.name+" has a snapshot", func() bool { return n.node.Raft.Snapshot().Error() == nil })
					}
				}
				for _, n := range nodes {
					n.kill()
					if tt.expire {
						n.certify(t, n.identity, pki.Peer{Role: pki.RoleCoordinator, Name: n.name}, time.Now().Add(-3*time.Minute))
					}
					if tt.move {
						n.moveSubnet()
					}
				}
				for _, n := range nodes {
					n.start()
				}
				for _, n := range nodes {
					n.awaitRecorded(nodes)
					waittest.Until(f.t, "a verified call through "+n.name, func() bool { return n.list(t.Context(), secret) == nil })
				}
				f.leader().stop()
				f.mustToken("agent", "bob")
			})
		})
	}
}

//skerry:test slow
func TestMovedMajorityFormsWithoutTheFirstMember(t *testing.T) {
	virtual(t, func(t *testing.T) {
		f := startFleet(t, 3)
		nodes := f.running()
		for _, n := range nodes {
			n.awaitRecorded(nodes)
		}
		secret := f.mustToken("agent", "ann")
		var all []string
		for _, n := range nodes {
			n.kill()
			n.moveSubnet()
			all = append(all, n.cfg.Advertise)
		}
		for _, n := range nodes {
			n.cfg.Cluster.Bootstrap, n.cfg.Cluster.Join = false, all
		}
		majority := []*node{f.node("c2"), f.node("c3")}
		for _, n := range majority {
			n.start()
		}
		for _, n := range majority {
			n.awaitRecorded(majority)
			waittest.Until(f.t, "a verified call through "+n.name, func() bool { return n.list(t.Context(), secret) == nil })
		}
		f.node("c1").start()
		f.node("c1").awaitRecorded(nodes)
	})
}

// awaitRecorded waits until all nodes have n's addresses, and n has a certificate for them.
func (n *node) awaitRecorded(nodes []*node) {
	n.fleet.t.Helper()
	for _, other := range nodes {
		waittest.Until(n.fleet.t, other.name+" has the addresses of "+n.name, func() bool {
			s, _ := other.node.Server(raft.ServerID(n.name))
			return string(s.Address) == n.cfg.Cluster.Listen && s.Suffrage == raft.Voter && other.state.Read().Member(n.name).GetEndpoint() == n.cfg.Advertise
		})
	}
	host, _, _ := net.SplitHostPort(n.cfg.Listen)
	waittest.Until(n.fleet.t, n.name+" has a current certificate", func() bool {
		return n.identity.Covers([]string{host}) && time.Now().Before(n.identity.NotAfter())
	})
}

//skerry:test slow
func TestOnlyCoordinatorsReportAddresses(t *testing.T) {
	virtual(t, func(t *testing.T) {
		f := startFleet(t, 2)
		to, member := f.node("c1"), f.node("c2")
		runner, err := pki.Open(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		to.certify(t, runner, pki.Peer{Role: pki.RoleRunner, Name: "c2"}, time.Now())
		const good = `{"raft": "127.0.0.1:1", "api": "https://127.0.0.1:1"}`
		member.stop()
		for _, tt := range []struct {
			name, body string
			conf       *tls.Config
			status     int
		}{
			{"no certificate", good, (&cluster{Coordinator: to.Coordinator, t: t}).trust(), http.StatusForbidden},
			{"a runner of that name", good, runner.ClientTLS(pki.RoleCoordinator), http.StatusForbidden},
			{"no addresses", "{}", member.identity.ClientTLS(pki.RoleCoordinator), http.StatusForbidden},
			{"a member", good, member.identity.ClientTLS(pki.RoleCoordinator), http.StatusOK},
		} {
			client := http.Client{Transport: &http.Transport{DialContext: dial, TLSClientConfig: tt.conf, DisableKeepAlives: true}}
			res, err := client.Post(to.cfg.Advertise+membership.DiscoveryPath, "application/json", strings.NewReader(tt.body))
			if err != nil {
				t.Fatal(err)
			}
			_ = res.Body.Close()
			if noted := to.node.NotedEndpoints()["c2"] == "https://127.0.0.1:1"; res.StatusCode != tt.status || noted != (tt.status == http.StatusOK) {
				t.Errorf("%s: status %d, noted %t", tt.name, res.StatusCode, noted)
			}
		}
		peer := member.identity.Leaf()
		if peer.Expires = time.Now().Add(-consensus.RenewGrace - time.Minute); to.node.AdmitPeer(peer) == nil {
			t.Error("a certificate that cannot be renewed is admitted")
		}
	})
}
