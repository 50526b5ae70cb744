package auth

import (
	"context"
	"math/big"
	"net/http"
	"strconv"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/coordinator/state"
	pki "skerry.internal/proto/identity"
	"skerry.internal/proto/problem"
)

// Headers by which a coordinator that passes a call on to the leader says whose
// client certificate the call came with. They are believed of coordinators alone.
const (
	HeaderPeerRole    = "Skerry-Peer-Role"
	HeaderPeerName    = "Skerry-Peer-Name"
	HeaderPeerSerial  = "Skerry-Peer-Serial"
	HeaderPeerExpires = "Skerry-Peer-Expires"
)

// peerNone as the role says that the caller showed no certificate.
const peerNone = "none"

// Vouch replaces, in the header of a call that goes on to the leader, whatever
// the caller claimed by what its certificate says.
func Vouch(out http.Header, in *http.Request) {
	for _, name := range []string{HeaderPeerRole, HeaderPeerName, HeaderPeerSerial, HeaderPeerExpires} {
		out.Del(name)
	}
	peer, ok := PeerOf(in)
	if !ok {
		// Without a word the call would be taken for this coordinator's own.
		out.Set(HeaderPeerRole, peerNone)
		return
	}
	out.Set(HeaderPeerRole, peer.Role)
	out.Set(HeaderPeerName, peer.Name)
	out.Set(HeaderPeerSerial, peer.Serial)
	out.Set(HeaderPeerExpires, strconv.FormatInt(peer.Expires.Unix(), 10))
}

// PeerOf tells whose certificate a call came with, here or at the coordinator
// that passed it on.
func PeerOf(r *http.Request) (pki.Peer, bool) {
	peer, ok := pki.PeerOf(r.TLS)
	if !ok || peer.Role != pki.RoleCoordinator || r.Header.Get(HeaderPeerRole) == "" {
		return peer, ok
	}
	serial, good := new(big.Int).SetString(r.Header.Get(HeaderPeerSerial), 16)
	expires, err := strconv.ParseInt(r.Header.Get(HeaderPeerExpires), 10, 64)
	if !good || err != nil {
		return pki.Peer{}, false
	}
	return pki.Peer{Cluster: peer.Cluster, Role: r.Header.Get(HeaderPeerRole), Name: r.Header.Get(HeaderPeerName),
		Serial: r.Header.Get(HeaderPeerSerial), Issued: pki.IssuedAt(serial), Expires: time.Unix(expires, 0)}, true
}

// authenticatePeer identifies a caller without a token by its certificate; ok is
// false where there is none, or the call itself came from a coordinator that
// passes on one which had neither.
func (a *Authorizer) authenticatePeer(r *http.Request, now time.Time) (id Identity, refusal *problem.Error, ok bool) {
	if r.Header.Get("Authorization") != "" {
		return id, nil, false
	}
	peer, ok := PeerOf(r)
	if !ok {
		return id, nil, false
	}
	if refusal := a.RefusePeer(peer, now); refusal != nil {
		return id, refusal, true
	}
	return Identity{Role: peer.Role, Subject: peer.Name, Certificate: true}, nil, true
}

// RefusePeer says why a certificate is no good, nil: it is.
func (a *Authorizer) RefusePeer(peer pki.Peer, now time.Time) *problem.Error {
	if now.After(peer.Expires) {
		return noCertificate("the certificate has expired")
	}
	return a.RefuseDenied(peer)
}

// RefuseDenied rejects a denied or unknown member, ignoring expiry.
func (a *Authorizer) RefuseDenied(peer pki.Peer) *problem.Error {
	holder := a.Store.Read().Holder(peer.Role, peer.Name)
	switch {
	case holder == nil:
		return noCertificate("the certificate's holder is not a member of this cluster")
	case state.Denied(holder, timestamppb.New(peer.Issued)):
		return noCertificate("the certificate was denied")
	}
	return nil
}

// noCertificate is a refusal of a member, which a new join token cures.
func noCertificate(why string) *problem.Error {
	e := Unauthenticated(why)
	e.Remedy = "create a join token (skerry cluster join-token) and repeat the member's join command, or write it to its join_token_file if it has one"
	return e
}

type requestKey struct{}

// WithRequest lets a handler see by which connection a call came.
func WithRequest(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), requestKey{}, r)))
	})
}

// CallingPeer is PeerOf for a handler behind WithRequest.
func CallingPeer(ctx context.Context) (pki.Peer, bool) {
	if r, ok := ctx.Value(requestKey{}).(*http.Request); ok {
		return PeerOf(r)
	}
	return pki.Peer{}, false
}
