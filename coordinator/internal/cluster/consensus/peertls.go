package consensus

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/coordinator/state"
	pki "skerry.internal/proto/identity"
)

// RenewGrace is how long an expired certificate can be renewed, so that a host can
// be off over a weekend. Renewal needs a leader, so it can also be used to elect one.
const RenewGrace = 7 * 24 * time.Hour

// PeerClientTLS verifies only that the cluster's CA signed the server's
// certificate. The caller must pass the peer to AdmitPeer.
func PeerClientTLS(id *pki.Identity) *tls.Config {
	conf := id.ClientTLS(pki.RoleCoordinator)
	conf.VerifyConnection = id.ServerTLS().VerifyConnection
	return conf
}

// peerServerTLS is the other end of PeerClientTLS.
func peerServerTLS(id *pki.Identity) *tls.Config {
	conf := id.ServerTLS()
	conf.ClientAuth = tls.RequireAnyClientCert
	return conf
}

// AdmitPeer decides whether the holder of a verified certificate may take part in Raft.
func (n *Node) AdmitPeer(peer pki.Peer) error {
	return cmp.Or(checkRenewable(peer), n.checkDenied(peer))
}

func checkRenewable(peer pki.Peer) error {
	switch {
	case peer.Role != pki.RoleCoordinator:
		return fmt.Errorf("%q is not a coordinator", peer.Name)
	case time.Now().After(peer.Expires.Add(RenewGrace)):
		return fmt.Errorf("the certificate of coordinator %s expired more than 7 days ago", peer.Name)
	}
	return nil
}

// checkDenied knows of no denials until the node has applied its state.
func (n *Node) checkDenied(peer pki.Peer) error {
	if holder := n.state.Read().Holder(peer.Role, peer.Name); holder != nil && state.Denied(holder, timestamppb.New(peer.Issued)) {
		return fmt.Errorf("the certificate of coordinator %s was denied", peer.Name)
	}
	return nil
}
