package auth

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/coordinator/internal/access/rules"
	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/api/tokenrole"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	maxDescription = 256
	maxExpires     = 10 * 365 * 24 * time.Hour
	maxPolicies    = 64
	maxRunners     = 64
)

// runnerPattern is a runner's name with stars for any text.
var runnerPattern = regexp.MustCompile(`^[a-z0-9*][a-z0-9._*-]{0,62}$`)

// Issuer creates, revokes and prunes tokens.
type Issuer struct {
	Store      statestore.Store
	Authorizer *Authorizer
	Quota      *Quota
	Logger     *slog.Logger
	// CheckTools validates the tool and parameter names in a policy.
	CheckTools  func(*skerryv1.ToolPolicy) error
	Background  context.Context // ends when the coordinator closes
	names       task.KeyLock    // by agent: whose child it becomes
	revocations task.KeyLock    // serializes changes that may revoke admin tokens
}

// CreateToken implements Coordinator.CreateToken.
func (i *Issuer) CreateToken(ctx context.Context, req *skerryv1.CreateTokenRequest) (secret string, token *skerryv1.Token, err error) {
	record, secret, err := NewToken(req, i.Store.Now())
	if err != nil {
		return "", nil, err
	}
	if err := i.setPolicy(ctx, record, req.GetPolicy(), req.GetProfile()); err != nil {
		return "", nil, err
	}
	if err := grantHostPorts(Caller(ctx), record); err != nil {
		return "", nil, err
	}
	if id := Caller(ctx); id.Role == skerryv1.RoleAgent {
		if req.GetParent() != "" {
			return "", nil, problem.Invalid("parent", "omit it; a new agent automatically becomes your child", "can be set only by an admin")
		}
		record.Parent = id.TokenID
		if err := i.Quota.MakeRoom(id, record); err != nil {
			return "", nil, err
		}
	}
	stored, err := i.mintNamed(ctx, record, req.GetParent())
	if err != nil {
		return "", nil, i.offerName(err, record.GetSubject())
	}
	return secret, apiToken(stored), nil
}

// mintNamed is mintToken, unless it would put somebody else's child in the place
// of the agent that an admin means: agents choose the names of their children,
// and reach all that these have.
func (i *Issuer) mintNamed(ctx context.Context, record *raftlogv1.Token, agentParent string) (*raftlogv1.Token, error) {
	unlock, err := i.names.Lock(ctx, record.GetSubject())
	if err != nil {
		return nil, err
	}
	defer unlock()
	above := i.Store.Read().Agent(record.GetSubject()).GetParent()
	if record.GetRole() != skerryv1.RoleRunner && record.GetParent() == "" && above != agentParent && above != "" {
		return nil, childOf(record.GetRole(), above)
	}
	return i.mintToken(ctx, record, agentParent)
}

func childOf(role, above string) *problem.Error {
	remedy := "use another name"
	if role == skerryv1.RoleAgent {
		remedy += ", or set parent (--parent " + above + ") to confirm that the parent may access all of this agent's work"
	}
	e := problem.New(connect.CodeFailedPrecondition, problem.AlreadyExists, remedy, "the name is taken by a child of agent %q", above)
	e.Field = "subject"
	return e
}

// mintToken stores a token by the oldest command that can say what it is.
func (i *Issuer) mintToken(ctx context.Context, record *raftlogv1.Token, agentParent string) (*raftlogv1.Token, error) {
	if record.GetParent() == "" && agentParent == "" && len(record.GetPermissions())+len(record.GetRunners())+len(record.GetPolicy()) == 0 {
		return i.StoreToken(ctx, record)
	}
	answer, err := i.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_MintToken{
		MintToken: &raftlogv1.MintToken{Token: record, AgentParent: agentParent}}})
	return answer.GetToken(), err
}

// StoreToken commits a token that has no parent or scope.
func (i *Issuer) StoreToken(ctx context.Context, record *raftlogv1.Token) (*raftlogv1.Token, error) {
	answer, err := i.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_CreateToken{
		CreateToken: &raftlogv1.CreateToken{Token: record}}})
	return answer.GetToken(), err
}

// NewToken checks req and makes the record and the secret to go with it.
func NewToken(req *skerryv1.CreateTokenRequest, now time.Time) (*raftlogv1.Token, string, error) {
	role := cmp.Or(req.GetRole(), skerryv1.RoleAgent)
	if err := checkToken(role, req); err != nil {
		return nil, "", err
	}
	id := ids.New(ids.Token, 0, now).String()
	part, hash := NewSecret()
	token := &raftlogv1.Token{Id: id, Hash: hash[:], Role: role, Subject: req.GetSubject(),
		Project: req.GetProject(), Description: req.GetDescription(), NetworkPolicies: req.GetNetworkPolicies(),
		Permissions: req.GetPermissions(), Runners: req.GetRunners()}
	if role == tokenrole.Metrics { // no agent can take this name, and so have the token revoked with its own
		token.Subject = role + "/" + token.Subject
	}
	if s := req.GetExpiresS(); s != 0 {
		token.Expires = timestamppb.New(now.Add(time.Duration(s) * time.Second))
	}
	return token, "sk_" + strings.TrimPrefix(id, "tk_") + "_" + part, nil
}

func checkToken(role string, req *skerryv1.CreateTokenRequest) error {
	switch role {
	case skerryv1.RoleAgent, skerryv1.RoleAdmin, skerryv1.RoleRunner, tokenrole.Metrics:
	default:
		return problem.Invalid("role", "use agent, admin, runner or metrics", "unknown role")
	}
	switch {
	case !input.NamePattern.MatchString(req.GetSubject()):
		return problem.Invalid("subject", input.NameRemedy, "is not a valid name")
	case req.GetProject() != "" && !input.NamePattern.MatchString(req.GetProject()):
		return problem.Invalid("project", input.NameRemedy, "is not a valid name")
	case len(req.GetDescription()) > maxDescription:
		return problem.Limit("description", "256 bytes", "shorten it")
	case req.GetExpiresS() > uint64(maxExpires/time.Second):
		return problem.Limit("expiresS", "315360000 seconds", "use 0 for a token that does not expire")
	}
	if err := checkScope(role, req); err != nil {
		return err
	}
	return checkPolicies(role, req.GetNetworkPolicies())
}

func checkScope(role string, req *skerryv1.CreateTokenRequest) error {
	scoped := len(req.GetPermissions())+len(req.GetRunners()) > 0 || req.GetParent() != ""
	switch {
	case scoped && role != skerryv1.RoleAgent:
		return problem.Invalid("role", "omit permissions, runners and parent", "must be agent when permissions, runners or parent is set")
	case len(req.GetRunners()) > maxRunners:
		return problem.Limit("runners", "64 names or patterns", "use patterns such as gpu-*")
	case req.GetParent() != "" && !input.NamePattern.MatchString(req.GetParent()):
		return problem.Invalid("parent", input.NameRemedy, "is not a valid name")
	case len(req.GetPermissions()) > len(rules.Permissions)+1:
		return problem.Limit("permissions", "6 permissions", "name each once")
	}
	for i, permission := range req.GetPermissions() {
		if !slices.Contains(rules.Permissions, permission) && permission != rules.HostPorts {
			return problem.Invalid(fmt.Sprintf("permissions[%d]", i), "use "+strings.Join(rules.Permissions, ", ")+" or "+rules.HostPorts, "unknown permission %.64q", permission)
		}
	}
	for i, pattern := range req.GetRunners() {
		if !runnerPattern.MatchString(pattern) {
			return problem.Invalid(fmt.Sprintf("runners[%d]", i), "use a runner name, with * as a wildcard", "%.64q is not a valid runner name or pattern", pattern)
		}
	}
	return nil
}

// checkPolicies: only runners know which policies exist, so that names alone can
// be checked here.
func checkPolicies(role string, policies []string) error {
	if len(policies) > maxPolicies {
		return problem.Limit("networkPolicies", "64 policies", "name fewer, or mark policies public in the runners' configuration")
	}
	if len(policies) > 0 && role != skerryv1.RoleAgent {
		return problem.Invalid("networkPolicies", "omit them; admin tokens may use all policies, and runner tokens none", "can be set only for agent tokens")
	}
	for i, name := range policies {
		field := fmt.Sprintf("networkPolicies[%d]", i)
		if !input.NamePattern.MatchString(name) {
			return problem.Invalid(field, input.NameRemedy, "%.64q is not a valid policy name", name)
		}
		if name == skerryv1.NetworkNone {
			return problem.Invalid(field, "leave it out", "every token may already use %q", name)
		}
	}
	return nil
}

func apiToken(t *raftlogv1.Token) *skerryv1.Token {
	return &skerryv1.Token{Id: t.GetId(), Role: t.GetRole(), Subject: t.GetSubject(), Project: t.GetProject(),
		Description: t.GetDescription(), NetworkPolicies: t.GetNetworkPolicies(), Created: t.GetCreated(), Expires: t.GetExpires(), Revoked: t.GetRevoked(),
		Permissions: t.GetPermissions(), Runners: t.GetRunners(), Parent: t.GetParent(), Policy: policyOf(t)}
}

// TokenService implements skerry.v1.TokenService.
type TokenService struct {
	Store    statestore.Store
	CutLinks func(tokenID string)
	Issuer   *Issuer
	Placer   placer
}

// CreateToken implements TokenServiceHandler.
func (s *TokenService) CreateToken(ctx context.Context, req *connect.Request[skerryv1.CreateTokenRequest]) (*connect.Response[skerryv1.CreateTokenResponse], error) {
	secret, token, err := s.Issuer.CreateToken(ctx, req.Msg)
	if err != nil {
		return nil, err
	}
	res := connect.NewResponse(&skerryv1.CreateTokenResponse{Token: token, Secret: secret})
	if Caller(ctx).Delegated { // a worker sets up the workspace of a child that may call only tools
		credential, err := Delegate(s.Issuer.Store, Identity{TokenID: token.GetId()})
		if err != nil {
			return nil, err
		}
		res.Header().Set("Skerry-Credential", credential)
	}
	return res, nil
}

// ListTokens implements TokenServiceHandler.
func (s *TokenService) ListTokens(ctx context.Context, _ *connect.Request[skerryv1.ListTokensRequest]) (*connect.Response[skerryv1.ListTokensResponse], error) {
	out := &skerryv1.ListTokensResponse{}
	view, id := s.Store.Read(), Caller(ctx)
	for _, t := range tokensNear(view, id) {
		if id.seesToken(view, t) {
			out.Tokens = append(out.Tokens, id.show(view, t))
		}
	}
	return connect.NewResponse(out), nil
}

// tokensNear are all tokens for an admin, and for an agent those of its own and
// of its descendants, among which are all that it may see.
func tokensNear(view state.Reader, id Identity) []*raftlogv1.Token {
	if id.Role == skerryv1.RoleAdmin {
		return view.Tokens()
	}
	out := view.TokensOf(id.Subject)
	for _, child := range view.Descendants(id.Subject) {
		out = append(out, view.TokensOf(child.GetName())...)
	}
	return out
}

// RevokeToken implements TokenServiceHandler. A runner's link opened with the
// token ends too.
func (s *TokenService) RevokeToken(ctx context.Context, req *connect.Request[skerryv1.RevokeTokenRequest]) (*connect.Response[skerryv1.RevokeTokenResponse], error) {
	if _, err := ids.Parse(ids.Token, req.Msg.GetTokenId()); err != nil {
		return nil, noSuchToken()
	}
	if view := s.Store.Read(); !Caller(ctx).seesToken(view, view.Token(req.Msg.GetTokenId())) {
		return nil, noSuchToken()
	}
	answer, err := s.revoke(ctx, req.Msg.GetTokenId(), req.Msg.GetForce())
	if err != nil {
		return nil, err
	}
	s.CutLinks(req.Msg.GetTokenId())
	return connect.NewResponse(&skerryv1.RevokeTokenResponse{Token: apiToken(answer.GetToken())}), nil
}

func (s *TokenService) revoke(ctx context.Context, id string, force bool) (*raftlogv1.Answer, error) {
	cmd := &raftlogv1.Command{Op: &raftlogv1.Command_RevokeToken{RevokeToken: &raftlogv1.RevokeToken{Id: id}}}
	if s.Store.Read().Token(id).GetRole() != skerryv1.RoleAdmin {
		return s.Store.Apply(ctx, cmd)
	}
	return s.Issuer.applyRevocation(ctx, cmd, force, func(t *raftlogv1.Token) bool { return t.GetId() == id })
}

// GetOwnToken implements TokenServiceHandler.
func (s *TokenService) GetOwnToken(ctx context.Context, _ *connect.Request[skerryv1.GetOwnTokenRequest]) (*connect.Response[skerryv1.GetOwnTokenResponse], error) {
	id, view := Caller(ctx), s.Store.Read()
	token := view.Token(id.TokenID)
	if token == nil {
		return nil, problem.Missing("", "the token no longer exists")
	}
	return connect.NewResponse(&skerryv1.GetOwnTokenResponse{Token: id.show(view, token), Offered: s.Placer.Offered(id), Policies: id.Policy}), nil
}

func (id Identity) show(view state.Reader, token *raftlogv1.Token) *skerryv1.Token {
	shown := apiToken(token)
	if !id.seesToken(view, view.Token(token.GetParent())) {
		shown.Parent = "" // another agent's
	}
	return shown
}

func noSuchToken() error {
	e := problem.Missing("tokenId", "no such token")
	e.Remedy = "use an id from skerry token list"
	return e
}
