package membership

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"fmt"
	"log/slog"
	"net"
	"regexp"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/coordinator/ca"
	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/cluster/consensus"
	"skerry.internal/coordinator/state"
	pki "skerry.internal/proto/identity"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	defaultJoinLife = time.Hour
	maxJoinLife     = 7 * 24 * time.Hour
	joinVersion     = "v1"
	maxCSR          = 4 << 10
	maxNamePattern  = 256
)

// JoinService implements skerry.v1.JoinService.
type JoinService struct {
	Store      statestore.Store
	Links      runnerLinks
	Authority  *Authority
	Authorizer authorizer
	Logger     *slog.Logger
}

// Join implements JoinServiceHandler.
func (s *JoinService) Join(ctx context.Context, req *connect.Request[skerryv1.JoinRequest]) (*connect.Response[skerryv1.JoinResponse], error) {
	if !input.NamePattern.MatchString(req.Msg.GetName()) {
		return nil, problem.Invalid("name", input.NameRemedy, "is not a valid name")
	}
	if err := checkRequest(req.Msg.GetRequest()); err != nil {
		return nil, err
	}
	token, err := s.findJoinToken(req.Msg.GetToken())
	if err != nil {
		return nil, err
	}
	hosts, err := checkHosts(token.GetRole(), req.Msg.GetHosts())
	if err != nil {
		return nil, err
	}
	cert, bundle, err := s.Authority.issue(ctx, pki.Peer{Role: token.GetRole(), Name: req.Msg.GetName()}, req.Msg.GetRequest(), hosts,
		&raftlogv1.IssueCertificate{JoinTokenId: token.GetId()})
	if err != nil {
		return nil, err
	}
	s.Logger.InfoContext(ctx, "member joined", "role", token.GetRole(), "name", req.Msg.GetName(), "join_token", token.GetId())
	return connect.NewResponse(&skerryv1.JoinResponse{Certificate: cert, Authorities: bundle, ClusterId: s.Store.Read().Cluster().GetClusterId()}), nil
}

func checkRequest(der []byte) error {
	if len(der) > maxCSR {
		return problem.Limit("request", "4096 bytes", "send a request without extensions")
	}
	if _, err := ca.PublicKey(der); err != nil {
		return problem.Invalid("request", "send a PKCS #10 request in DER for an ECDSA key on P-256", "%v", err)
	}
	return nil
}

const maxHosts = 16

// hostPattern is a DNS name; addresses are checked apart.
var hostPattern = regexp.MustCompile(`^[A-Za-z0-9_]([A-Za-z0-9_-]{0,62}\.?)*$`)

// checkHosts: a runner has no business with names of hosts.
func checkHosts(role string, hosts []string) ([]string, error) {
	if role != pki.RoleCoordinator && len(hosts) > 0 {
		return nil, problem.Invalid("hosts", "leave them out, or use a join token for a coordinator", "can be set only for coordinators")
	}
	if len(hosts) > maxHosts {
		return nil, problem.Limit("hosts", "16 names", "list fewer")
	}
	for i, host := range hosts {
		if net.ParseIP(host) == nil && (len(host) > 253 || !hostPattern.MatchString(host)) {
			return nil, problem.Invalid(fmt.Sprintf("hosts[%d]", i), "give DNS names or IP addresses", "%.64q is not a DNS name or IP address", host)
		}
	}
	return hosts, nil
}

// findJoinToken checks the secret; whether the token is still good the state decides.
func (s *JoinService) findJoinToken(text string) (*raftlogv1.JoinToken, error) {
	parts := strings.Split(strings.TrimSpace(text), ".")
	if len(parts) != 4 || parts[0] != joinVersion || len(parts[3]) != hex.EncodedLen(auth.SecretBytes) {
		return nil, badJoinToken("is not a join token of the form v1.<authority>.<id>.<secret>")
	}
	token := s.Store.Read().JoinToken("jt_" + parts[2])
	hash := sha256.Sum256([]byte(parts[3]))
	var stored [sha256.Size]byte
	copy(stored[:], token.GetHash())
	if subtle.ConstantTimeCompare(stored[:], hash[:]) != 1 || token == nil {
		return nil, badJoinToken("the join token is unknown, revoked or expired")
	}
	return token, nil
}

func badJoinToken(why string) *problem.Error {
	e := auth.Unauthenticated(why)
	e.Field, e.Remedy = "token", "ask an admin for a join token (skerry cluster join-token)"
	return e
}

// Renew implements JoinServiceHandler.
func (s *JoinService) Renew(ctx context.Context, req *connect.Request[skerryv1.RenewRequest]) (*connect.Response[skerryv1.RenewResponse], error) {
	peer, ok := auth.CallingPeer(ctx)
	if !ok {
		return nil, auth.Unauthenticated("no client certificate")
	}
	if refusal := s.Authorizer.RefuseDenied(peer); refusal != nil {
		return nil, refusal
	}
	if s.Store.Now().After(peer.Expires.Add(consensus.RenewGrace)) {
		return nil, auth.Unauthenticated("the certificate expired more than 7 days ago")
	}
	if err := checkRequest(req.Msg.GetRequest()); err != nil {
		return nil, err
	}
	hosts, err := checkHosts(peer.Role, req.Msg.GetHosts())
	if err != nil {
		return nil, err
	}
	cert, bundle, err := s.Authority.issue(ctx, pki.Peer{Role: peer.Role, Name: peer.Name}, req.Msg.GetRequest(), hosts, &raftlogv1.IssueCertificate{})
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(&skerryv1.RenewResponse{Certificate: cert, Authorities: bundle}), nil
}

// CreateJoinToken implements JoinServiceHandler.
func (s *JoinService) CreateJoinToken(ctx context.Context, req *connect.Request[skerryv1.CreateJoinTokenRequest]) (*connect.Response[skerryv1.CreateJoinTokenResponse], error) {
	life := defaultJoinLife
	if n := req.Msg.GetExpiresS(); n > uint64(maxJoinLife/time.Second) {
		return nil, problem.Limit("expiresS", "604800 seconds", "use a shorter lifetime")
	} else if n != 0 {
		life = time.Duration(n) * time.Second
	}
	switch {
	case req.Msg.GetRole() != pki.RoleRunner && req.Msg.GetRole() != pki.RoleCoordinator:
		return nil, problem.Invalid("role", "use runner or coordinator", "unknown role")
	case req.Msg.GetName() != "" && !input.NamePattern.MatchString(req.Msg.GetName()):
		return nil, problem.Invalid("name", input.NameRemedy, "is not a valid name")
	case req.Msg.GetName() != "" && (req.Msg.GetMaxUses() > 1 || req.Msg.GetNamePattern() != ""):
		return nil, problem.Invalid("name", "use only a name pattern", "cannot be combined with several uses or a name pattern")
	case len(req.Msg.GetNamePattern()) > maxNamePattern:
		return nil, problem.Limit("namePattern", "256 bytes", "use wildcards or ranges")
	}
	uses := req.Msg.GetMaxUses()
	if uses == 1 {
		uses = 0 // the form that every command version has
	}
	token, secret, err := s.NewRunnerToken(req.Msg.GetName(), life)
	if err != nil {
		return nil, err
	}
	token.Role, token.MaxUses, token.NamePattern = req.Msg.GetRole(), uses, req.Msg.GetNamePattern()
	answer, err := s.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_CreateJoinToken{CreateJoinToken: &raftlogv1.CreateJoinToken{Token: token}}})
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(&skerryv1.CreateJoinTokenResponse{Token: apiJoinToken(answer.GetJoinToken()), Secret: secret}), nil
}

// NewRunnerToken returns a single-use join token, which is not stored yet, and its secret.
func (s *JoinService) NewRunnerToken(name string, life time.Duration) (*raftlogv1.JoinToken, string, error) {
	by, err := signer(s.Store.Read().Authority())
	if err != nil {
		return nil, "", err
	}
	now := s.Store.Now()
	id := ids.New(ids.JoinToken, 0, now).String()
	part, hash := auth.NewSecret()
	token := &raftlogv1.JoinToken{Id: id, Hash: hash[:], Role: pki.RoleRunner, Name: name, Expires: timestamppb.New(now.Add(life))}
	return token, strings.Join([]string{joinVersion, by.Pin(), strings.TrimPrefix(id, "jt_"), part}, "."), nil
}

func apiJoinToken(t *raftlogv1.JoinToken) *skerryv1.JoinToken {
	return &skerryv1.JoinToken{Id: t.GetId(), Role: t.GetRole(), Name: t.GetName(), Created: t.GetCreated(), Expires: t.GetExpires(),
		Revoked: t.GetRevoked(), Used: t.GetUsed(), UsedBy: t.GetUsedBy(), MaxUses: t.GetMaxUses(), Uses: t.GetUses(), NamePattern: t.GetNamePattern()}
}

// ListJoinTokens implements JoinServiceHandler.
func (s *JoinService) ListJoinTokens(context.Context, *connect.Request[skerryv1.ListJoinTokensRequest]) (*connect.Response[skerryv1.ListJoinTokensResponse], error) {
	out := &skerryv1.ListJoinTokensResponse{}
	for _, t := range s.Store.Read().JoinTokens() {
		out.Tokens = append(out.Tokens, apiJoinToken(t))
	}
	return connect.NewResponse(out), nil
}

// RevokeJoinToken implements JoinServiceHandler.
func (s *JoinService) RevokeJoinToken(ctx context.Context, req *connect.Request[skerryv1.RevokeJoinTokenRequest]) (*connect.Response[skerryv1.RevokeJoinTokenResponse], error) {
	if _, err := ids.Parse(ids.JoinToken, req.Msg.GetTokenId()); err != nil {
		return nil, problem.Missing("tokenId", "no such join token")
	}
	answer, err := s.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_RevokeJoinToken{
		RevokeJoinToken: &raftlogv1.RevokeJoinToken{Id: req.Msg.GetTokenId()}}})
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(&skerryv1.RevokeJoinTokenResponse{Token: apiJoinToken(answer.GetJoinToken())}), nil
}

// GetAuthority implements JoinServiceHandler.
func (s *JoinService) GetAuthority(context.Context, *connect.Request[skerryv1.GetAuthorityRequest]) (*connect.Response[skerryv1.GetAuthorityResponse], error) {
	return connect.NewResponse(&skerryv1.GetAuthorityResponse{Authority: apiAuthority(s.Store.Read())}), nil
}

func apiAuthority(view state.Reader) *skerryv1.Authority {
	a := view.Authority()
	out := &skerryv1.Authority{Generation: a.GetGeneration(), Phase: a.GetPhase(), Authorities: bundleOf(a), Changed: a.GetChanged()}
	for _, h := range view.Holders() {
		out.Holders = append(out.Holders, apiHolder(h))
	}
	return out
}

func apiHolder(h *raftlogv1.CertificateHolder) *skerryv1.CertificateHolder {
	return &skerryv1.CertificateHolder{Role: h.GetRole(), Name: h.GetName(), Serial: h.GetSerial(), Issued: h.GetIssued(),
		Expires: h.GetExpires(), Generation: h.GetGeneration(), Denied: h.GetDenied()}
}

// RotateAuthority implements JoinServiceHandler.
func (s *JoinService) RotateAuthority(ctx context.Context, req *connect.Request[skerryv1.RotateAuthorityRequest]) (*connect.Response[skerryv1.RotateAuthorityResponse], error) {
	authority := s.Store.Read().Authority()
	err := s.Authority.nextStep(ctx, req.Msg.GetForce())
	if authority.GetPhase() == state.AuthoritySteady {
		err = s.beginRotation(ctx, authority)
	}
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(&skerryv1.RotateAuthorityResponse{Authority: apiAuthority(s.Store.Read())}), nil
}

func (s *JoinService) beginRotation(ctx context.Context, authority *raftlogv1.Authority) error {
	before, err := signer(authority)
	if err != nil {
		return err
	}
	next, err := ca.New(s.Store.Read().Cluster().GetClusterId(), s.Store.Now())
	if err != nil {
		return err
	}
	cross, err := before.Certify(next)
	if err != nil {
		return err
	}
	_, err = s.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_AdvanceAuthority{AdvanceAuthority: &raftlogv1.AdvanceAuthority{
		FromGeneration: authority.GetGeneration(), Key: &raftlogv1.AuthorityKey{Certificate: next.Certificate, Key: next.Key, Cross: cross}}}})
	return err
}

// DenyMember implements JoinServiceHandler. Links and connections that were opened
// with the certificate end too.
func (s *JoinService) DenyMember(ctx context.Context, req *connect.Request[skerryv1.DenyMemberRequest]) (*connect.Response[skerryv1.DenyMemberResponse], error) {
	if req.Msg.GetRole() != pki.RoleRunner && req.Msg.GetRole() != pki.RoleCoordinator {
		return nil, problem.Invalid("role", "use runner or coordinator", "unknown role")
	}
	answer, err := s.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_DenyMember{
		DenyMember: &raftlogv1.DenyMember{Role: req.Msg.GetRole(), Name: req.Msg.GetName()}}})
	if err != nil {
		return nil, err
	}
	s.Links.CutDenied(s.Store.Read(), s.Store.Now())
	return connect.NewResponse(&skerryv1.DenyMemberResponse{Holder: apiHolder(answer.GetHolder())}), nil
}
