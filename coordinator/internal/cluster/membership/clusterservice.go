package membership

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"strconv"
	"sync"
	"time"

	"connectrpc.com/connect"
	"github.com/hashicorp/raft"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/cluster/consensus"
	pki "skerry.internal/proto/identity"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

const (
	// How long the others get to tell how they are.
	statsTimeout = time.Second
	// Entries that a healthy coordinator may be behind.
	healthyLag = 1000
	maxAddress = 255
)

// Roles of a coordinator in its cluster.
const (
	MemberLeader       = "leader"
	MemberVoter        = "voter"
	MemberNonVoter     = "non_voter"
	memberUnconfigured = "unconfigured"
)

// ClusterService implements skerry.v1.ClusterService.
type ClusterService struct {
	*consensus.Backups
	Node       *consensus.Node
	Authorizer authorizer
	Health     *Health
	Members    *Members
	Name       string
}

// MemberService implements skerry.v1.MemberService.
type MemberService struct {
	Health *Health
}

// GetMemberStats implements MemberServiceHandler.
func (s *MemberService) GetMemberStats(context.Context, *connect.Request[skerryv1.GetMemberStatsRequest]) (*connect.Response[skerryv1.GetMemberStatsResponse], error) {
	return connect.NewResponse(s.Health.ownStats()), nil
}

// Health collects the health of all coordinators.
type Health struct {
	Node   *consensus.Node
	Peers  http.RoundTripper
	Logger *slog.Logger
	Name   string
}

func (h *Health) ownStats() *skerryv1.GetMemberStatsResponse {
	_, leader := h.Node.Raft.LeaderWithID()
	// The term of the last entry, which is not the present term.
	term, err := strconv.ParseUint(h.Node.Raft.Stats()["last_log_term"], 10, 64)
	if err != nil {
		h.Logger.Warn("term of the log", "error", err)
	}
	out := &skerryv1.GetMemberStatsResponse{Name: h.Name, LastTerm: term, LastIndex: h.Node.Raft.LastIndex(), NoLeader: leader == "", DiskProblem: h.Node.DiskProblem()}
	if at := h.Node.Raft.LastContact(); !at.IsZero() && h.Node.Raft.State() != raft.Leader {
		out.LastContactMs = uint64(max(0, time.Since(at)).Milliseconds())
	}
	return out
}

// memberStats asks all coordinators at once; who does not answer in time is
// missing.
func (h *Health) memberStats(ctx context.Context) map[string]*skerryv1.GetMemberStatsResponse {
	ctx, cancel := context.WithTimeout(ctx, statsTimeout)
	defer cancel()
	out := map[string]*skerryv1.GetMemberStatsResponse{h.Name: h.ownStats()}
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, m := range h.Node.Read().Members() {
		if m.GetName() == h.Name {
			continue
		}
		asking.Go(func() {
			res, err := h.memberAt(m.GetEndpoint()).GetMemberStats(ctx, connect.NewRequest(&skerryv1.GetMemberStatsRequest{}))
			if err != nil || res.Msg.GetName() != m.GetName() {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			out[m.GetName()] = res.Msg
		})
	}
	asking.Wait()
	return out
}

func (c *Members) clusterAt(endpoint string) rpc.ClusterServiceClient {
	return rpc.NewClusterServiceClient(consensus.Client{RoundTripper: c.Peers}, endpoint)
}

func (h *Health) memberAt(endpoint string) rpc.MemberServiceClient {
	return rpc.NewMemberServiceClient(consensus.Client{RoundTripper: h.Peers}, endpoint)
}

// members lists the coordinators with how they are.
func (h *Health) members(ctx context.Context) []*skerryv1.ClusterMember {
	stats, last := h.memberStats(ctx), h.Node.Raft.LastIndex()
	configured := make(map[string]raft.Server)
	for _, s := range h.Node.Servers() {
		configured[string(s.ID)] = s
	}
	known := h.Node.Read().Members()
	for _, m := range known {
		delete(configured, m.GetName())
	}
	for id, s := range configured { // configured before it ever announced itself
		known = append(known, &raftlogv1.Member{Name: id, Address: string(s.Address)})
	}
	var out []*skerryv1.ClusterMember
	for _, m := range known {
		out = append(out, h.member(m, stats[m.GetName()], last))
	}
	return out
}

func (h *Health) member(m *raftlogv1.Member, stats *skerryv1.GetMemberStatsResponse, last uint64) *skerryv1.ClusterMember {
	out := &skerryv1.ClusterMember{Name: m.GetName(), Address: m.GetAddress(), Endpoint: m.GetEndpoint(), Version: m.GetVersion(),
		CommandVersion: m.GetCommandVersion(), Role: h.roleOf(m.GetName()), LastIndex: stats.GetLastIndex()}
	if stats != nil {
		contact := stats.GetLastContactMs()
		out.LastContactMs = &contact
	}
	out.Problem = memberProblem(stats, last)
	out.Healthy = out.GetProblem() == ""
	return out
}

// memberProblem returns why a member is unhealthy, or "" if it is healthy. stats
// is nil if the member did not respond.
func memberProblem(stats *skerryv1.GetMemberStatsResponse, last uint64) string {
	switch {
	case stats == nil:
		return "unreachable"
	case stats.GetDiskProblem() != "":
		return stats.GetDiskProblem()
	case stats.GetNoLeader():
		return "no contact with a leader"
	case stats.GetLastIndex()+healthyLag < last:
		return fmt.Sprintf("%d log entries behind the leader", last-stats.GetLastIndex())
	}
	return ""
}

func (h *Health) roleOf(name string) string {
	s, found := h.Node.Server(raft.ServerID(name))
	switch {
	case !found:
		return memberUnconfigured
	case name == h.Name && h.Node.Raft.State() == raft.Leader:
		return MemberLeader
	case s.Suffrage == raft.Voter:
		return MemberVoter
	}
	return MemberNonVoter
}

func votes(m *skerryv1.ClusterMember) bool {
	return m.GetRole() == MemberLeader || m.GetRole() == MemberVoter
}

// countVoters gives the voters but one, and how many of them are healthy.
func countVoters(members []*skerryv1.ClusterMember, without string) (voters, healthy int) {
	for _, m := range members {
		if !votes(m) || m.GetName() == without {
			continue
		}
		voters++
		if m.GetHealthy() {
			healthy++
		}
	}
	return voters, healthy
}

// GetClusterStatus implements ClusterServiceHandler.
func (s *ClusterService) GetClusterStatus(ctx context.Context, _ *connect.Request[skerryv1.GetClusterStatusRequest]) (*connect.Response[skerryv1.GetClusterStatusResponse], error) {
	r, members := s.Node.Raft, s.Health.members(ctx)
	voters, healthy := countVoters(members, "")
	return connect.NewResponse(&skerryv1.GetClusterStatusResponse{
		ClusterId: s.Node.Read().Cluster().GetClusterId(), Leader: s.Name, Term: r.CurrentTerm(), AppliedIndex: r.AppliedIndex(), CommitIndex: r.CommitIndex(),
		CommandVersion: s.Node.Read().ActiveVersion(), FailureTolerance: uint32(max(0, healthy-voters/2-1)), Healthy: healthy == voters, Members: members,
	}), nil
}

// ListMembers implements ClusterServiceHandler.
func (s *ClusterService) ListMembers(ctx context.Context, _ *connect.Request[skerryv1.ListMembersRequest]) (*connect.Response[skerryv1.ListMembersResponse], error) {
	return connect.NewResponse(&skerryv1.ListMembersResponse{Members: s.Health.members(ctx)}), nil
}

// RemoveMember implements ClusterServiceHandler.
func (s *ClusterService) RemoveMember(ctx context.Context, req *connect.Request[skerryv1.RemoveMemberRequest]) (*connect.Response[skerryv1.RemoveMemberResponse], error) {
	if err := s.Members.removeMember(ctx, req.Msg.GetName()); err != nil {
		return nil, err
	}
	return connect.NewResponse(&skerryv1.RemoveMemberResponse{}), nil
}

// TransferLeadership implements ClusterServiceHandler.
func (s *ClusterService) TransferLeadership(ctx context.Context, req *connect.Request[skerryv1.TransferLeadershipRequest]) (*connect.Response[skerryv1.TransferLeadershipResponse], error) {
	leader, err := s.Members.transfer(context.WithoutCancel(ctx), req.Msg.GetName())
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(&skerryv1.TransferLeadershipResponse{Leader: leader}), nil
}

// AnnounceMember implements ClusterServiceHandler.
func (s *ClusterService) AnnounceMember(ctx context.Context, req *connect.Request[skerryv1.AnnounceMemberRequest]) (*connect.Response[skerryv1.AnnounceMemberResponse], error) {
	m := req.Msg
	if refusal := s.refuseAnnouncement(ctx, m); refusal != nil {
		return nil, refusal
	}
	err := s.Members.admitMember(ctx, &raftlogv1.Member{Name: m.GetName(), Address: m.GetAddress(), Endpoint: m.GetEndpoint(),
		Version: m.GetVersion(), CommandVersion: m.GetCommandVersion(), Incarnation: m.GetIncarnation()})
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(&skerryv1.AnnounceMemberResponse{ClusterId: s.Node.Read().Cluster().GetClusterId(), Leader: s.Name}), nil
}

// refuseAnnouncement checks who announces. One that was removed, whose certificate
// is worth nothing since, is told so: it must stop.
func (s *ClusterService) refuseAnnouncement(ctx context.Context, m *skerryv1.AnnounceMemberRequest) *problem.Error {
	peer, ok := auth.CallingPeer(ctx)
	known := s.Node.Read().Member(m.GetName())
	switch {
	case !ok || peer.Role != pki.RoleCoordinator:
		return auth.Unauthenticated("a coordinator's client certificate is required")
	case m.GetName() != peer.Name:
		return problem.New(connect.CodePermissionDenied, problem.PermissionDenied, "use the name in the certificate",
			"the certificate belongs to coordinator %q", peer.Name)
	case s.Node.Lone:
		return problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "set cluster.listen on the existing coordinator",
			"this coordinator is not configured for clustering")
	case known.GetRemoved() != nil && known.GetIncarnation() == m.GetIncarnation():
		return problem.New(connect.CodeFailedPrecondition, problem.MemberRemoved, "empty its data_dir and join again",
			"coordinator %q was removed from the cluster", m.GetName())
	}
	if refusal := s.Authorizer.RefusePeer(peer, s.Node.Now()); refusal != nil {
		return refusal
	}
	return checkAnnouncement(m)
}

func checkAnnouncement(m *skerryv1.AnnounceMemberRequest) *problem.Error {
	for _, f := range []struct {
		name, text string
		may        bool
	}{{"address", m.GetAddress(), false}, {"endpoint", m.GetEndpoint(), false}, {"incarnation", m.GetIncarnation(), false}, {"version", m.GetVersion(), true}} {
		if f.text == "" && !f.may {
			return problem.Invalid(f.name, "send it", "is empty")
		}
		if len(f.text) > maxAddress {
			return problem.Limit(f.name, "255 bytes", "shorten it")
		}
	}
	return nil
}
