package coordinator

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// restoreCut has the leader restore an older state and loses it to the others
// when it has that itself. It gives the leader's end.
func restoreCut(t *testing.T, f *fleet, leader *node, cut func()) error {
	t.Helper()
	spool, err := os.Create(filepath.Join(t.TempDir(), "spool"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = spool.Close() }()
	if _, err := leader.state.Snapshot().WriteTo(spool); err != nil {
		t.Fatal(err)
	}
	info := &skerryv1.SnapshotInfo{ClusterId: leader.ClusterID(), Index: leader.node.Raft.LastIndex(), Term: leader.node.Raft.CurrentTerm()}
	f.mustToken(skerryv1.RoleAgent, "after")
	leader.restoring = cut
	if _, err := leader.backups.Restore(t.Context(), spool, info, ""); err == nil {
		t.Fatal("restored without the others")
	}
	if leader.state.Read().Agent("after") != nil {
		t.Fatal("the leader had not restored it when it was cut off")
	}
	leader.restoring = nil
	err = waittest.Receive(t, "the leader's end", leader.served)
	leader.served <- nil // for end
	leader.stop()
	return err
}

// I9: a leader that is cut off after it took a restored snapshot, and before
// anybody else had it, does not go on with that state: the restore was not
// acknowledged and has not taken place.
//
//skerry:test slow
func TestI9RestoreThatOnlyTheLeaderSaw(t *testing.T) {
	virtual(t, func(t *testing.T) {
		f := startFleet(t, 3)
		before := f.mustToken(skerryv1.RoleAgent, "before")
		leader := f.leader()
		if err := restoreCut(t, f, leader, func() { f.isolate(leader.name) }); !errors.Is(err, ErrRestoreCut) {
			t.Errorf("the leader ended with %v", err)
		}
		next := f.leader()
		f.rejoin(leader.name)
		late := f.mustToken(skerryv1.RoleAgent, "late")
		for name, secret := range map[string]string{"before": before, "late": late} {
			if _, err := next.at(secret).inbox.ReadInbox(t.Context(), read(0, 0)); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
		if next.state.Read().Agent("after") == nil {
			t.Error("what was acknowledged before is gone")
		}
		leader.start()
		select {
		case err := <-leader.served:
			if !errors.Is(err, ErrDiverged) {
				t.Errorf("with another state than the cluster's it ended with %v", err)
			}
			leader.served <- nil
		case <-time.After(waittest.Limit(t)):
			t.Error("it goes on with another state than the cluster's")
		}
		leader.stop()
	})
}

// Where the others took it after all, the one that was cut off goes on.
//
//skerry:test slow
func TestRestoreThatWasTakenAfterAll(t *testing.T) {
	virtual(t, func(t *testing.T) {
		f := startFleet(t, 3)
		leader := f.leader()
		others := f.followers()
		err := restoreCut(t, f, leader, func() {
			for _, n := range others {
				n.stop()
			}
		})
		if !errors.Is(err, ErrRestoreCut) {
			t.Errorf("the leader ended with %v", err)
		}
		leader.start()
		others[0].start() // which can't lead: its log is older
		waittest.Until(f.t, "the one that was cut off leads", leader.leadership.Leads)
		others[1].start()
		waittest.Until(f.t, "all have the restored state", func() bool {
			for _, n := range f.running() {
				if n.state.Read().Agent("after") != nil || n.state.Read().Cluster().GetLineage() != leader.state.Read().Cluster().GetLineage() {
					return false
				}
			}
			return leader.state.Read().Cluster().GetLineage() != ""
		})
		if _, err := f.leader().token(skerryv1.RoleAgent, "new"); err != nil {
			t.Error(err)
		}
	})
}

// While the state is replaced no change is taken that rests on the one before.
func TestNoChangesWhileTheStateIsReplaced(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		k.node.Replacing.Lock()
		_, _, err := k.CreateToken(t.Context(), &skerryv1.CreateTokenRequest{Subject: "ann"})
		var p *problem.Error
		if !errors.As(err, &p) || p.Reason != problem.NotLeader || !p.Retryable {
			t.Errorf("%v", err)
		}
		k.node.Replacing.Unlock()
		if _, _, err := k.CreateToken(t.Context(), &skerryv1.CreateTokenRequest{Subject: "ann"}); err != nil {
			t.Error(err)
		}
	})
}
