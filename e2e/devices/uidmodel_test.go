package devices

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/coordinator/state"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/journal"
)

const (
	firstUID  = 1000
	uidAgents = 24
)

// uidCluster connects runners' journals to the coordinators' state machine.
type uidCluster struct {
	t     *testing.T
	state *state.State
	index uint64
	// failure is returned instead of a response.
	failure error
}

func newUIDCluster(t *testing.T) *uidCluster {
	c := &uidCluster{t: t, state: state.New()}
	c.apply(&raftlogv1.Command{Op: &raftlogv1.Command_RaiseVersion{RaiseVersion: &raftlogv1.RaiseVersion{Version: state.HighestCommand}}})
	for i := range uidAgents {
		token := &raftlogv1.Token{Id: fmt.Sprint("tk_", i), Hash: []byte{byte(i)}, Role: skerryv1.RoleAgent, Subject: fmt.Sprint("a", i)}
		c.apply(&raftlogv1.Command{Op: &raftlogv1.Command_CreateToken{CreateToken: &raftlogv1.CreateToken{Token: token}}})
	}
	return c
}

func (c *uidCluster) apply(cmd *raftlogv1.Command) {
	c.index++
	cmd.Id, cmd.Time = fmt.Sprint("cm_", c.index), &timestamppb.Timestamp{Seconds: 1}
	c.state.Apply([]state.Entry{{Index: c.index, Command: cmd}})
}

func (c *uidCluster) assign(_ context.Context, req *skerryv1.AssignUIDRequest) (*skerryv1.AssignUIDResponse, error) {
	if c.failure != nil {
		return nil, c.failure
	}
	op := &raftlogv1.AssignUID{Agent: req.Agent, First: req.First, End: req.End, LocalEnd: req.LocalEnd, LowestAssigned: req.LowestAssigned}
	c.apply(&raftlogv1.Command{Op: &raftlogv1.Command_AssignUid{AssignUid: op}})
	plan := c.state.Read().PlanUID(op)
	if !plan.Recorded() {
		c.t.Errorf("%v is not recorded", op)
	}
	return &skerryv1.AssignUIDResponse{Uid: plan.UID, LocalEnd: plan.LocalEnd}, nil
}

func (c *uidCluster) runner(first, count uint32) *journal.ClusterUIDs {
	j, err := journal.Open(c.t.Context(), c.t.TempDir())
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = j.Close() })
	return &journal.ClusterUIDs{Journal: j, First: first, Count: count, Assign: c.assign}
}

// backup returns a copy of the state, read from its snapshot.
func (c *uidCluster) backup() *state.State {
	var b bytes.Buffer
	_, err := c.state.Snapshot().WriteTo(&b)
	copied := state.New()
	if err := errors.Join(err, copied.Restore(&b)); err != nil {
		c.t.Fatal(err)
	}
	return copied
}

func (c *uidCluster) want(r *journal.ClusterUIDs, agent string, want heldUID) {
	c.t.Helper()
	uid, assigned, err := r.Of(c.t.Context(), agent)
	if got := (heldUID{uid, assigned}); got != want || errors.Is(err, journal.ErrNoUID) != (want.uid == 0) {
		c.t.Fatalf("%s has %+v (%v), want %+v", agent, got, err, want)
	}
}

type heldUID struct {
	uid      uint32
	assigned bool
}

// uidModel is a cluster whose runners all have the same range.
type uidModel struct {
	count uint32
	// next is the next UID to assign, and localEnd ends the UIDs that runners may choose.
	next, localEnd uint32
	assigned       map[string]uint32
	runners        [3]map[string]heldUID
}

func (m *uidModel) uidOf(runner int, agent string, asks bool) heldUID {
	held := m.runners[runner]
	if known, ok := held[agent]; ok {
		return known
	}
	if asks && m.assigned[agent] == 0 && m.next >= firstUID+m.count/2 {
		m.assigned[agent] = m.next
		m.next--
	}
	if asks && m.assigned[agent] != 0 {
		held[agent] = heldUID{m.assigned[agent], true}
		return held[agent]
	}
	local := uint32(firstUID)
	for _, h := range held {
		if !h.assigned {
			local++
		}
	}
	if local < m.localEnd {
		held[agent] = heldUID{uid: local}
	}
	return held[agent]
}

func TestRandomRequestsForUIDsFollowTheModel(t *testing.T) {
	for seed := range uint64(12) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			random, c := rand.New(rand.NewPCG(seed, 0)), newUIDCluster(t)
			count := 4 + random.Uint32N(12)
			m := uidModel{count: count, next: firstUID + count - 1, localEnd: firstUID + count/2, assigned: map[string]uint32{}}
			var runners []*journal.ClusterUIDs
			for i := range m.runners {
				m.runners[i] = map[string]heldUID{}
				runners = append(runners, c.runner(firstUID, count))
			}
			saved := c.backup()
			for range 150 {
				at, agent := random.IntN(len(runners)), fmt.Sprint("a", random.IntN(uidAgents))
				c.failure = nil
				switch op := random.IntN(20); {
				case op == 0:
					saved, c.state = c.backup(), c.backup()
				case op == 1: // a restore of an earlier backup
					if err := saved.KeepCluster(c.state.Read(), "restored"); err != nil {
						t.Fatal(err)
					}
					c.state = saved
					saved = c.backup()
				case op == 2 && m.count == count && m.next < m.localEnd: // an admin doubles the exhausted range
					m.count *= 2
					m.next = firstUID + m.count - 1
					for _, r := range runners {
						if err := r.Report(t.Context()); err != nil {
							t.Fatal(err)
						}
						r.Count = m.count
					}
				case op == 3:
					c.failure = context.DeadlineExceeded
					if _, _, err := runners[at].Of(t.Context(), "late"); !errors.Is(err, c.failure) {
						t.Fatalf("a passing failure gave %v", err)
					}
				case op < 7:
					c.failure = journal.ErrClusterNotAsked
					c.want(runners[at], agent, m.uidOf(at, agent, false))
				default:
					c.want(runners[at], agent, m.uidOf(at, agent, true))
				}
			}
			m.checkNoUIDIsShared(t)
		})
	}
}

func (m *uidModel) checkNoUIDIsShared(t *testing.T) {
	for owner, uid := range m.assigned {
		for _, held := range m.runners {
			for agent, h := range held {
				if h.uid == uid && agent != owner {
					t.Errorf("%s has %d, the UID of %s", agent, uid, owner)
				}
			}
		}
	}
}

func TestTheClusterAssignsNoUIDThatARunnerHasGivenOut(t *testing.T) {
	c := newUIDCluster(t)
	old, fresh := c.runner(firstUID, 8), c.runner(firstUID, 8)
	c.failure = journal.ErrNoClusterUIDs
	for i := range uint32(7) {
		c.want(old, fmt.Sprint("a", i), heldUID{uid: firstUID + i})
	}
	c.failure = nil
	if err := old.Report(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.want(fresh, "a10", heldUID{firstUID + 7, true})
	c.want(fresh, "a11", heldUID{uid: firstUID})
	c.want(old, "a11", heldUID{})
	c.want(old, "a10", heldUID{firstUID + 7, true})
	c.want(old, "a6", heldUID{uid: firstUID + 6})
}

func TestOverlappingRangesShareNoAssignedUID(t *testing.T) {
	c := newUIDCluster(t)
	low, high := c.runner(firstUID, 8), c.runner(firstUID+6, 8)
	c.want(low, "a0", heldUID{firstUID + 7, true})
	c.want(high, "a1", heldUID{firstUID + 13, true})
	c.want(high, "a0", heldUID{firstUID + 7, true})
	c.want(low, "a1", heldUID{uid: firstUID})
	c.want(high, "no-agent", heldUID{uid: firstUID + 6})
	c.want(high, "nor-this", heldUID{})
}

func TestAClusterThatContinuesFromABackupSkipsLaterUIDs(t *testing.T) {
	c := newUIDCluster(t)
	r1, r2 := c.runner(firstUID, 10), c.runner(firstUID, 10)
	c.want(r1, "a0", heldUID{firstUID + 9, true})
	saved := c.backup()
	c.want(r1, "a1", heldUID{firstUID + 8, true})
	c.want(r1, "a2", heldUID{firstUID + 7, true})
	c.state = saved
	if err := r1.Report(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.want(r2, "a3", heldUID{firstUID + 6, true})
	c.want(r2, "a0", heldUID{firstUID + 9, true})
}
