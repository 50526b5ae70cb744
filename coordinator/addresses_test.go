package coordinator

import (
	"net"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"skerry.internal/coordinator/ca"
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

// expireCertificate gives a stopped node a certificate that has just expired.
func (n *node) expireCertificate(t *testing.T) {
	t.Helper()
	key := n.state.Read().Authority().GetKeys()[0]
	authority, err := ca.Load(key.GetCertificate(), key.GetKey())
	if err != nil {
		t.Fatal(err)
	}
	request, err := n.identity.Request(n.name)
	if err != nil {
		t.Fatal(err)
	}
	peer := pki.Peer{Cluster: n.ClusterID(), Role: pki.RoleCoordinator, Name: n.name}
	cert, err := authority.Sign(request, peer, n.cfg.hosts(), time.Now().Add(-2*time.Minute), time.Minute)
	if err == nil {
		err = n.identity.Install(cert, authority.PEM())
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestStoppedClusterFormsAgain(t *testing.T) {
	for name, tt := range map[string]struct{ move, expire, snapshot bool }{
		"in another subnet":                   {move: true},
		"in another subnet, from a snapshot":  {move: true, snapshot: true},
		"with expired certificates":           {expire: true},
		"in another subnet, after the expiry": {move: true, expire: true},
	} {
		t.Run(name, func(t *testing.T) {
			f := startFleet(t, 3)
			secret, nodes := f.mustToken("agent", "ann"), f.running()
			for _, n := range nodes {
				f.until(n.name+" knows all members", func() bool { return len(n.state.Read().Members()) == 3 })
				if tt.snapshot {
					f.until(n.name+" has a snapshot", func() bool { return n.node.Raft.Snapshot().Error() == nil })
				}
			}
			for _, n := range nodes {
				n.kill()
				if tt.expire {
					n.expireCertificate(t)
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
				f.until("a verified call through "+n.name, func() bool { return n.list(t.Context(), secret) == nil })
			}
			f.leader().stop()
			f.mustToken("agent", "bob")
		})
	}
}

// awaitRecorded waits until all nodes have n's addresses, and n has a certificate for them.
func (n *node) awaitRecorded(nodes []*node) {
	n.fleet.t.Helper()
	for _, other := range nodes {
		n.fleet.until(other.name+" has the addresses of "+n.name, func() bool {
			s, _ := other.node.Server(raft.ServerID(n.name))
			return string(s.Address) == n.cfg.Cluster.Listen && s.Suffrage == raft.Voter && other.state.Read().Member(n.name).GetEndpoint() == n.cfg.Advertise
		})
	}
	host, _, _ := net.SplitHostPort(n.cfg.Listen)
	n.fleet.until(n.name+" has a current certificate", func() bool {
		return n.identity.Covers([]string{host}) && time.Now().Before(n.identity.NotAfter())
	})
}
