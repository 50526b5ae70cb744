package coordinator

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/cluster/consensus"
	"skerry.internal/internal/api/founding"
	"skerry.internal/internal/base/clusterid"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/proto/enroll"
	pki "skerry.internal/proto/identity"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// reimage stops a node, and leaves it only its configuration.
func (n *node) reimage() {
	n.kill()
	n.cfg.DataDir = n.fleet.t.TempDir()
}

// wantRejoinAdvice starts a node, which must refuse for a reason and print the commands that rejoin it.
func (n *node) wantRejoinAdvice(reason string) {
	t := n.fleet.t
	t.Helper()
	c, err := New(t.Context(), n.cfg, Deps{Logger: testLogger(t), hooks: onTestNetwork(t, n.cfg, hooks{dial: n.fleet.dialer(n.name)})})
	if err == nil {
		t.Fatalf("%s started in cluster %s: %v", n.name, c.identity.Leaf().Cluster, c.Close(t.Context()))
	}
	for _, want := range []string{reason, "skerry cluster remove " + n.name, "coordinator join "} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("want %q in: %v", want, err)
		}
	}
}

func TestAReimagedFounderCreatesNoSecondCluster(t *testing.T) {
	for name, stopped := range map[string][]string{"the others have a leader": nil, "one other is left": {"c2"}} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				f := startFleet(t, 3)
				first := f.node("c1")
				first.reimage()
				for _, name := range stopped {
					f.node(name).kill()
				}
				time.Sleep(10 * time.Minute) // virtual time, in which the others back off
				first.wantRejoinAdvice("has called this one")

				f.stopAll()
				first.wantRejoinAdvice("has called this one")
				if err := os.Remove(filepath.Join(first.cfg.DataDir, founding.MemberFile)); err != nil {
					t.Fatal(err)
				}
				first.start()
				waittest.Until(t, "c1 leads a new cluster", first.leadership.Leads)
			})
		})
	}
}

func TestARemovedFounderFindsItsClusterAndRejoins(t *testing.T) {
	virtual(t, func(t *testing.T) {
		f := startFleet(t, 3)
		first, cluster := f.node("c1"), f.leader().ClusterID()
		first.cfg.Cluster.Join = f.endpoints()
		first.reimage()
		must[skerryv1.RemoveMemberResponse](t)(f.leader().clusterAPI().RemoveMember(t.Context(), connect.NewRequest(&skerryv1.RemoveMemberRequest{Name: "c1"})))
		first.wantRejoinAdvice("belongs to cluster " + cluster)

		first.cfg.Cluster.JoinTokenFile = f.joinTokenFile("c1")
		first.start()
		f.awaitVoters(3)
		waittest.Until(t, "c1 has the cluster's state", func() bool { return first.ClusterID() == cluster })
	})
}

func TestAMemberWithoutItsDataNamesTheCommandsThatRejoinIt(t *testing.T) {
	virtual(t, func(t *testing.T) {
		f := startFleet(t, 3)
		joined := f.node("c3")
		joined.reimage()
		joined.wantRejoinAdvice("used already")
		joined.cfg.Cluster.JoinTokenFile += ".missing"
		joined.wantRejoinAdvice("no such file")
		joined.cfg.Cluster.JoinTokenFile = ""
		joined.wantRejoinAdvice("cluster.join_token_file is not set")
		joined.cfg.Cluster.Join = nil
		joined.wantRejoinAdvice("data_dir is empty")

		first := f.node("c1")
		first.kill()
		if err := os.Remove(filepath.Join(first.cfg.DataDir, consensus.RaftLogFile)); err != nil {
			t.Fatal(err)
		}
		first.wantRejoinAdvice("but no raft.db")
	})
}

func TestDaemonsSkipAnotherClusterAndNameBoth(t *testing.T) {
	virtual(t, func(t *testing.T) {
		own, other := secured(t), secured(t)
		id, both := newIdentity(t), own.enrolling("r1")
		both.Endpoints = func() []string { return []string{other.url, own.url} }
		if err := errors.Join(enroll.Join(t.Context(), id, own.joinToken("runner", "r1"), both), enroll.Renew(t.Context(), id, both)); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, dialed := dialTLS(ctx, strings.TrimPrefix(other.url, "https://"), id.ClientTLS(pki.RoleCoordinator))
		joined := enroll.Join(ctx, id, other.joinToken("runner", "r1"), other.enrolling("r1"))
		want := clusterid.MismatchError{Own: own.ClusterID(), Other: other.ClusterID()}
		for _, err := range []error{dialed, joined} {
			if got, ok := errors.AsType[*clusterid.MismatchError](err); !ok || *got != want {
				t.Errorf("got %v, want %v", err, &want)
			}
		}
		if other.state.Read().Holder(pki.RoleRunner, "r1") != nil {
			t.Error("the other cluster issued a certificate")
		}
	})
}

// A leader can fail between a removal's record and Raft's change. The quorum of two then needs the removed member.
func TestARemovedMemberVotesUntilRaftDropsIt(t *testing.T) {
	virtual(t, func(t *testing.T) {
		f := startFleet(t, 2)
		leader, removed := f.leader(), f.followers()[0]
		record := &raftlogv1.Command{Op: &raftlogv1.Command_RemoveMember{RemoveMember: &raftlogv1.RemoveMember{Name: removed.name}}}
		if _, err := leader.node.Apply(t.Context(), record); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute) // virtual time, in which the member sees its record
		select {
		case <-removed.node.Removed:
			t.Fatal("the member stopped while it had a vote")
		default:
		}
		must[skerryv1.RemoveMemberResponse](t)(leader.clusterAPI().RemoveMember(t.Context(), connect.NewRequest(&skerryv1.RemoveMemberRequest{Name: removed.name})))
		removed.end()
		f.mustToken("agent", "ann")
	})
}
