package membership

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptrace"
	"slices"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"github.com/hashicorp/raft"

	"skerry.internal/coordinator/internal/cluster/consensus"
	"skerry.internal/internal/base/pause"
	pki "skerry.internal/proto/identity"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// How often a coordinator looks whether the cluster knows it as it is.
	announcePoll = 500 * time.Millisecond
	// How long one attempt to tell it may take.
	announceTimeout = 15 * time.Second
	// How long a coordinator hears of no leader before it asks whether it is still
	// a member: nobody tells one that was removed while it was cut off.
	announceAlone = 3 * time.Second
	// How long a change of the Raft configuration may wait to be taken up.
	configTimeout = 10 * time.Second
)

// Members adds and removes coordinators, and announces this one.
type Members struct {
	Node            *consensus.Node
	Health          *Health
	Leadership      leadership
	Identity        *pki.Identity
	Peers           http.RoundTripper
	Logger          *slog.Logger
	Healthy         atomic.Int64 // voters that the leader last found healthy
	Version         string
	Name            string
	Advertise       string
	Join            []string
	Stabilization   time.Duration
	RemoveDeadAfter time.Duration
	Heartbeat       time.Duration
	LeaderWait      time.Duration
	HighestCommand  func() uint32

	// met is the own endpoint of the coordinator that Discovery reached while this one joins. A round-robin
	// load balancer can send all of Discovery's calls there, and all announcements back here.
	met atomic.Value
}

// self is what this coordinator tells the others of itself.
func (c *Members) self() *raftlogv1.Member {
	return &raftlogv1.Member{Name: c.Name, Address: string(c.Node.Address), Endpoint: c.Advertise,
		Version: c.Version, CommandVersion: c.HighestCommand(), Incarnation: c.Node.Incarnation}
}

// sameMember compares what members tell.
func sameMember(a, b *raftlogv1.Member) bool {
	return a.GetName() == b.GetName() && a.GetAddress() == b.GetAddress() && a.GetEndpoint() == b.GetEndpoint() &&
		a.GetVersion() == b.GetVersion() && a.GetCommandVersion() == b.GetCommandVersion() && a.GetIncarnation() == b.GetIncarnation()
}

// InitCluster names the cluster on its first start.
func (c *Members) InitCluster(ctx context.Context) error {
	if c.Node.Read().Cluster().GetClusterId() != "" {
		return nil
	}
	id := c.Identity.Leaf().Cluster
	if id == "" {
		id = ids.New(ids.Cluster, 0, c.Node.Now()).String()
	}
	_, err := c.Node.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_InitCluster{
		InitCluster: &raftlogv1.InitCluster{ClusterId: id, Visits: true}}})
	if err != nil {
		return fmt.Errorf("name the cluster: %w", err)
	}
	return nil
}

// RecordSelf puts the leader's own record right.
func (c *Members) RecordSelf(ctx context.Context) error { return c.putMember(ctx, c.self()) }

func (c *Members) putMember(ctx context.Context, m *raftlogv1.Member) error {
	if known := c.Node.Read().Member(m.GetName()); known.GetRemoved() == nil && sameMember(known, m) {
		return nil
	}
	_, err := c.Node.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_PutMember{PutMember: &raftlogv1.PutMember{Member: m}}})
	if err != nil {
		return fmt.Errorf("record coordinator %s: %w", m.GetName(), err)
	}
	return nil
}

// ReconcileMembers carries changes of members into Raft's configuration, in case
// a leader ended between the two.
func (c *Members) ReconcileMembers(ctx context.Context) error {
	if c.Node.Lone {
		return nil
	}
	view := c.Node.Read()
	for _, m := range view.Members() {
		if err := c.configure(ctx, m); err != nil {
			return err
		}
	}
	for _, s := range c.Node.Servers() {
		if view.Member(string(s.ID)).GetRemoved() != nil {
			if err := c.Node.Wait(ctx, c.Node.Raft.RemoveServer(s.ID, 0, configTimeout)); err != nil {
				return fmt.Errorf("remove coordinator %s: %w", s.ID, err)
			}
		}
	}
	return nil
}

// configure sees to it that Raft's configuration has a member at its address. A
// new one gets no vote yet.
func (c *Members) configure(ctx context.Context, m *raftlogv1.Member) error {
	id, address := raft.ServerID(m.GetName()), raft.ServerAddress(m.GetAddress())
	if known, found := c.Node.Server(id); found && known.Address == address {
		return nil
	}
	if err := c.Node.Wait(ctx, c.Node.SetAddress(ctx, id, address, configTimeout)); err != nil {
		return fmt.Errorf("configure coordinator %s: %w", id, err)
	}
	c.Logger.InfoContext(ctx, "coordinator configured", "name", id, "address", address)
	return nil
}

// admitMember takes in what a coordinator told of itself.
func (c *Members) admitMember(ctx context.Context, m *raftlogv1.Member) error {
	if active := c.Node.Read().ActiveVersion(); m.GetCommandVersion() < active {
		return problem.New(connect.CodeFailedPrecondition, problem.UpgradePending, "upgrade this coordinator",
			"the cluster uses command version %d, but coordinator %s supports only up to %d", active, m.GetName(), m.GetCommandVersion())
	}
	unlock, err := c.Node.Membership.Lock(ctx, "")
	if err != nil {
		return err
	}
	defer unlock()
	if err := c.putMember(ctx, m); err != nil {
		return err
	}
	return raftFailure(c.configure(ctx, m))
}

// raftFailure types errors of Raft's own changes.
func raftFailure(err error) error {
	var known *problem.Error
	if err == nil || errors.As(err, &known) {
		return err
	}
	return consensus.RaftProblem(err)
}

// AnnounceSelf tells the cluster of this coordinator whenever the state does not
// have it as it is, and notices its removal. It ends with ctx.
func (c *Members) AnnounceSelf(ctx context.Context) {
	led := time.Now()
	for ctx.Err() == nil {
		if _, leader := c.Node.Raft.LeaderWithID(); leader != "" {
			led = time.Now()
		}
		known := c.Node.Read().Member(c.Name)
		// Until Raft has dropped this member, the quorum may need its vote.
		_, configured := c.Node.Server(c.Node.ID)
		switch {
		case known.GetRemoved() != nil && known.GetIncarnation() == c.Node.Incarnation && !configured:
			c.Node.EndFor(consensus.ErrRemoved)
			return
		case !sameMember(known, c.self()) || time.Since(led) > announceAlone:
			if err := c.Announce(ctx); removedByCluster(err) {
				c.Node.EndFor(consensus.ErrRemoved)
				return
			} else if err != nil {
				c.Logger.InfoContext(ctx, "announce this coordinator", "error", err)
			}
		}
		pause.For(ctx, announcePoll)
	}
}

func removedByCluster(err error) bool { return problem.Of(err).GetReason() == problem.MemberRemoved }

// Announce tells the leader, through whichever coordinator answers.
func (c *Members) Announce(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, announceTimeout)
	defer cancel()
	if c.Leadership.Leads() {
		return c.admitMember(ctx, c.self())
	}
	m := c.self()
	req := &skerryv1.AnnounceMemberRequest{Name: m.GetName(), Address: m.GetAddress(), Endpoint: m.GetEndpoint(),
		Version: m.GetVersion(), CommandVersion: m.GetCommandVersion(), Incarnation: m.GetIncarnation()}
	err := errors.New("no other coordinator is known; set cluster.join")
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: c.hangUpOnSelf})
	for _, endpoint := range c.OtherEndpoints() {
		if _, err = c.clusterAt(endpoint).AnnounceMember(ctx, connect.NewRequest(req)); err == nil || removedByCluster(err) {
			return err
		}
	}
	// An endpoint may be a load balancer, which chose a member that knows no leader.
	(&http.Client{Transport: c.Peers}).CloseIdleConnections()
	return err
}

// hangUpOnSelf closes a connection that a load balancer led back to this coordinator,
// where a call would wait for the leader that the announcement is meant to find.
func (c *Members) hangUpOnSelf(got httptrace.GotConnInfo) {
	if conn, ok := got.Conn.(*tls.Conn); ok {
		if peer, ok := pki.PeerOf(new(conn.ConnectionState())); ok && peer.Name == c.Name {
			_ = conn.Close()
		}
	}
}

// OtherEndpoints are those of the other coordinators, the leader first.
func (c *Members) OtherEndpoints() []string {
	var out []string
	noted := slices.Sorted(maps.Values(c.Node.NotedEndpoints()))
	met, _ := c.met.Load().(string)
	for _, endpoint := range slices.Concat([]string{c.Leadership.LeaderEndpoint()}, noted, c.otherMembers(), c.Join, []string{met}) {
		if endpoint != "" && endpoint != c.Advertise && !slices.Contains(out, endpoint) {
			out = append(out, endpoint)
		}
	}
	return out
}

// otherMembers are the endpoints of the other coordinators by name.
func (c *Members) otherMembers() []string {
	var out []string
	for _, m := range c.Node.Read().Members() {
		if m.GetName() != c.Name && m.GetEndpoint() != "" {
			out = append(out, m.GetEndpoint())
		}
	}
	return out
}
