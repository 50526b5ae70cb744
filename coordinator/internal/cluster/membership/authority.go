package membership

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/coordinator/ca"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/state"
	pki "skerry.internal/proto/identity"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

const (
	// IdentityDir holds the coordinator's certificate, in the data directory.
	IdentityDir = "tls"
	// authorityFile has an authority that is not yet in the replicated state: the
	// first coordinator of a cluster needs certificates before there is a state.
	authorityFile = "authority.pb"
	// certificateLife is that of coordinators' and runners' certificates.
	certificateLife = 24 * time.Hour
)

// Found makes the authority of a new cluster and this coordinator's certificate,
// before there is a replicated state that could hold them.
func Found(dir, name string, hosts []string, me *pki.Identity, now func() time.Time) error {
	path := filepath.Join(dir, authorityFile)
	raw, err := os.ReadFile(path)
	var first raftlogv1.InitAuthority
	switch {
	case errors.Is(err, os.ErrNotExist):
		if me.Ready() {
			return nil // the state has it
		}
		first.ClusterId = ids.New(ids.Cluster, 0, now()).String()
		authority, err := ca.New(first.GetClusterId(), now())
		if err != nil {
			return fmt.Errorf("make the cluster's authority: %w", err)
		}
		first.Key = &raftlogv1.AuthorityKey{Certificate: authority.Certificate, Key: authority.Key}
		if raw, err = proto.Marshal(&first); err != nil {
			return err
		}
		if err := pki.WriteSecret(path, raw); err != nil {
			return fmt.Errorf("keep the cluster's authority: %w", err)
		}
	case err != nil:
		return fmt.Errorf("read the cluster's authority: %w", err)
	default:
		if err := proto.Unmarshal(raw, &first); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
	}
	authority, err := ca.Load(first.GetKey().GetCertificate(), first.GetKey().GetKey())
	if err != nil {
		return err
	}
	request, err := me.Request(name)
	if err != nil {
		return err
	}
	cert, err := authority.Sign(request, pki.Peer{Cluster: first.GetClusterId(), Role: pki.RoleCoordinator, Name: name}, hosts, now(), certificateLife)
	if err != nil {
		return err
	}
	return me.Install(cert, authority.PEM())
}

// Founding reports whether me is the certificate that Found made, and the cluster has not had a leader yet.
func Founding(dir string, me *pki.Identity) bool {
	first, err := founded(dir)
	return err == nil && first != nil && first.GetClusterId() == me.Leaf().Cluster
}

// founded gives what found has made and the state has not taken yet, else nil.
func founded(dir string) (*raftlogv1.InitAuthority, error) {
	raw, err := os.ReadFile(filepath.Join(dir, authorityFile))
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	first := &raftlogv1.InitAuthority{}
	return first, proto.Unmarshal(raw, first)
}

// Authority issues and renews certificates, and rotates the CA.
type Authority struct {
	Store    statestore.Store
	Links    runnerLinks
	Identity *pki.Identity
	Logger   *slog.Logger
	Name     string
	DataDir  string
	Hosts    []string
	// Dial reaches the other coordinators; nil: TCP.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// InitAuthority sees to it that the state has an authority and this coordinator,
// which leads, a certificate of it.
func (a *Authority) InitAuthority(ctx context.Context) error {
	dir := filepath.Join(a.DataDir, IdentityDir)
	if a.Store.Read().Authority() == nil {
		first, err := founded(dir)
		if err != nil {
			return fmt.Errorf("read the cluster's authority: %w", err)
		}
		if first == nil {
			authority, err := ca.New(a.Store.Read().Cluster().GetClusterId(), a.Store.Now())
			if err != nil {
				return fmt.Errorf("make the cluster's authority: %w", err)
			}
			first = &raftlogv1.InitAuthority{Key: &raftlogv1.AuthorityKey{Certificate: authority.Certificate, Key: authority.Key}}
		}
		if _, err := a.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_InitAuthority{InitAuthority: first}}); err != nil {
			return fmt.Errorf("store the cluster's authority: %w", err)
		}
	}
	if err := os.Remove(filepath.Join(dir, authorityFile)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return a.RenewOwn(ctx)
}

// RenewOwn gives this coordinator, which leads, a certificate where it has none,
// an old one, or one that does not know of the present authorities.
func (a *Authority) RenewOwn(ctx context.Context) error {
	if !a.renewalDue(a.Store.Now()) {
		return nil
	}
	request, err := a.Identity.Request(a.Name)
	if err != nil {
		return err
	}
	cert, bundle, err := a.issue(ctx, pki.Peer{Role: pki.RoleCoordinator, Name: a.Name}, request, a.Hosts, &raftlogv1.IssueCertificate{Own: true})
	if err != nil {
		return fmt.Errorf("certificate of this coordinator: %w", err)
	}
	return a.Identity.Install(cert, bundle)
}

// renewalDue reports whether this coordinator's certificate is old, trusts other
// authorities than the state has, or is not recorded in it.
func (a *Authority) renewalDue(now time.Time) bool {
	if !a.Identity.Ready() || !now.Before(a.Identity.RenewAt()) || !a.Identity.Covers(a.Hosts) {
		return true
	}
	view := a.Store.Read()
	authority := view.Authority()
	if authority == nil {
		return false
	}
	return !bytes.Equal(bundleOf(authority), a.Identity.Authorities()) ||
		view.Holder(pki.RoleCoordinator, a.Name).GetGeneration() < authority.GetGeneration()
}

// bundleOf is what members trust, in PEM; the one that signs comes first.
func bundleOf(a *raftlogv1.Authority) (out []byte) {
	for _, key := range a.GetKeys() {
		out = append(out, ca.EncodeCertificate(key.GetCertificate())...)
	}
	return out
}

// signer is the authority that signs.
func signer(a *raftlogv1.Authority) (*ca.Authority, error) {
	if len(a.GetKeys()) == 0 {
		return nil, problem.New(connect.CodeUnavailable, problem.NotLeader, "repeat the call", "the cluster has no CA yet").Retry()
	}
	return ca.Load(a.GetKeys()[0].GetCertificate(), a.GetKeys()[0].GetKey())
}

// issue signs a certificate for peer and gives it away once the state has taken
// it: what op says of why decides that. An authority that changes in between is
// no error of the caller's.
func (a *Authority) issue(ctx context.Context, peer pki.Peer, request []byte, hosts []string, why *raftlogv1.IssueCertificate) (cert, bundle []byte, err error) {
	key, err := ca.KeyHash(request)
	if err != nil {
		return nil, nil, problem.Invalid("request", "send a PKCS #10 request in DER for an ECDSA key on P-256", "%v", err)
	}
	peer.Cluster = a.Store.Read().Cluster().GetClusterId()
	for {
		authority := a.Store.Read().Authority()
		cert, err := a.issueBy(ctx, authority, peer, request, hosts, key, why)
		var refusal *problem.Error
		if errors.As(err, &refusal) && refusal.Reason == problem.AuthorityChanged && ctx.Err() == nil {
			continue
		}
		if err != nil {
			return nil, nil, err
		}
		if cross := authority.GetKeys()[0].GetCross(); len(cross) > 0 {
			cert = append(cert, ca.EncodeCertificate(cross)...)
		}
		return cert, bundleOf(authority), nil
	}
}

// issueTime is after the holder's last denial, which is not meant for a
// certificate made since, though the clock of who leads may be behind that of who
// led then. Serial numbers tell it to the millisecond.
func issueTime(now time.Time, holder *raftlogv1.CertificateHolder) time.Time {
	if d := holder.GetDenied(); d != nil && !now.Truncate(time.Millisecond).After(d.AsTime()) {
		return d.AsTime().Truncate(time.Millisecond).Add(time.Millisecond)
	}
	return now
}

func (a *Authority) issueBy(ctx context.Context, authority *raftlogv1.Authority, peer pki.Peer, request []byte, hosts []string, key []byte, why *raftlogv1.IssueCertificate) ([]byte, error) {
	by, err := signer(authority)
	if err != nil {
		return nil, err
	}
	cert, err := by.Sign(request, peer, hosts, issueTime(a.Store.Now(), a.Store.Read().Holder(peer.Role, peer.Name)), certificateLife)
	if err != nil {
		return nil, problem.Invalid("request", "send a PKCS #10 request in DER for an ECDSA key on P-256", "%v", err)
	}
	parsed, err := pki.ParseCertificates(cert)
	if err != nil {
		return nil, err
	}
	made, err := pki.PeerOfCertificate(parsed[0])
	if err != nil {
		return nil, err
	}
	op := proto.CloneOf(why)
	op.Holder = &raftlogv1.CertificateHolder{Role: peer.Role, Name: peer.Name, Serial: made.Serial, Issued: timestamppb.New(made.Issued),
		Expires: timestamppb.New(made.Expires), Generation: authority.GetGeneration(), Key: key}
	_, err = a.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_IssueCertificate{IssueCertificate: op}})
	return cert, err
}

// nextStep takes a rotation one step on, where all members have followed or none
// is waited for.
func (a *Authority) nextStep(ctx context.Context, force bool) error {
	view := a.Store.Read()
	authority := view.Authority()
	if authority.GetPhase() == state.AuthoritySteady || (!force && behind(view, a.Store.Now()) > 0) {
		return nil
	}
	_, err := a.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_AdvanceAuthority{
		AdvanceAuthority: &raftlogv1.AdvanceAuthority{FromGeneration: authority.GetGeneration()}}})
	return err
}

// behind counts the members that could still use their certificate and do not
// know of the authority's last change.
func behind(view state.Reader, now time.Time) (n int) {
	for _, h := range view.Holders() {
		good := now.Before(h.GetExpires().AsTime()) && !state.Denied(h, h.GetIssued())
		if good && h.GetGeneration() < view.Authority().GetGeneration() {
			n++
		}
	}
	return n
}
