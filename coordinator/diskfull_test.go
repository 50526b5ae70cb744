package coordinator

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/sys/unix"

	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

const smallDiskBytes = 8 << 20

func mountSmallDisk(t *testing.T, dir string) {
	t.Helper()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size="+sprint(smallDiskBytes)); errors.Is(err, os.ErrPermission) {
		t.Skip("mounting a tmpfs needs root")
	} else if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
}

func fillDisk(t *testing.T, dir string) (free func()) {
	t.Helper()
	path := filepath.Join(dir, "filler")
	if err := os.WriteFile(path, make([]byte, smallDiskBytes), 0o600); !errors.Is(err, unix.ENOSPC) {
		t.Fatalf("fill the disk: %v", err)
	}
	free = func() { _ = os.Remove(path) }
	t.Cleanup(free)
	return free
}

// reportsFull checks the status of three voters, of which only full is unhealthy.
func (f *fleet) reportsFull(client rpc.ClusterServiceClient, full string) bool {
	res, err := client.GetClusterStatus(f.t.Context(), connect.NewRequest(&skerryv1.GetClusterStatusRequest{}))
	if err != nil {
		return false
	}
	for _, m := range res.Msg.GetMembers() {
		if want := m.GetName() == full; m.GetHealthy() == want || strings.HasPrefix(m.GetProblem(), "disk full") != want {
			return false
		}
	}
	failed := number(full != "")
	return res.Msg.GetHealthy() == (full == "") && float64(res.Msg.GetFailureTolerance()) == 1-failed &&
		f.sum("raft_disk_unwritable") == failed && f.sum("raft_members_healthy") == 3-failed
}

//skerry:test slow
func TestVoterWithFullDiskIsUnhealthy(t *testing.T) {
	for _, role := range []string{"follower", "leader"} {
		t.Run(role, func(t *testing.T) {
			f := startFleetWith(t, 3, func(cfg *Config) { mountSmallDisk(t, cfg.DataDir) })
			full, other := f.leader(), f.followers()[0]
			if role == "follower" {
				full, other = other, full
			}
			status := other.clusterAPI()
			waittest.Until(f.t, "a healthy cluster", func() bool { return f.reportsFull(status, "") })
			free := fillDisk(t, full.cfg.DataDir)
			waittest.Until(f.t, "the idle cluster reports the disk", func() bool { return f.reportsFull(status, full.name) })
			var secret string
			waittest.Until(f.t, "the others commit without it", func() bool {
				secret = f.mustToken("agent", "ann")
				return full.node.Raft.LastIndex()+20 < other.node.Raft.LastIndex()
			})
			waittest.Until(f.t, "the busy cluster reports the disk", func() bool { return f.reportsFull(status, full.name) })
			free()
			waittest.Until(f.t, "it catches up", func() bool { return full.issuer.Valid(secret, "agent", "ann") })
			waittest.Until(f.t, "a healthy cluster again", func() bool { return f.reportsFull(status, "") })
		})
	}
}

// A deposed leader deletes its uncommitted entries, and then has no space for the new leader's.
func TestVoterCatchesUpAfterAFailedReplacementOfEntries(t *testing.T) {
	virtual(t, func(t *testing.T) {
		f := startFleet(t, 3)
		old := f.leader()
		f.isolate(old.name)
		before := old.node.Raft.LastIndex()
		if err := old.node.Raft.Barrier(0).Error(); err == nil || old.node.Raft.LastIndex() == before {
			t.Fatalf("the old leader has no uncommitted entry: %v", err)
		}
		secret := f.mustToken("agent", "ann")
		old.disk.full.Store(true)
		t.Cleanup(func() { old.disk.full.Store(false) })
		f.rejoin(old.name)
		waittest.Until(t, "the disk refuses the entries", func() bool { return old.disk.refused.Load() > 0 })
		time.Sleep(10 * time.Second) // virtual time, longer than raft.stall_timeout
		if got, want := old.node.DiskProblem(), "cannot write the Raft log: no space left on device"; got != want {
			t.Errorf("the problem is %q, want %q", got, want)
		}
		old.disk.full.Store(false)
		waittest.Until(t, "it catches up", func() bool { return old.issuer.Valid(secret, "agent", "ann") })
		waittest.Until(t, "a healthy cluster again", func() bool { return f.reportsFull(old.clusterAPI(), "") })
	})
}

func TestLoneCoordinatorReportsFullDisk(t *testing.T) {
	dir := t.TempDir()
	mountSmallDisk(t, dir)
	k := startWith(t, testConfig(dir))
	admin := k.token("admin", "root")
	write := func() bool {
		_, _, err := k.CreateToken(t.Context(), &skerryv1.CreateTokenRequest{Subject: "ann"})
		return err == nil
	}
	status := func() string {
		_, body := k.post(rpc.ClusterServiceGetClusterStatusProcedure, admin, "{}")
		return strings.ReplaceAll(body, ": true", ":true")
	}
	free := fillDisk(t, dir)
	waittest.Until(k.t, "a failed write", func() bool { return !write() })
	waittest.Until(k.t, "a refusal with the cause", func() bool { return !write() && strings.Contains(status(), "is not the leader (disk full") })
	free()
	waittest.Until(k.t, "a successful write", write)
	waittest.Until(k.t, "a healthy status", func() bool { return strings.Contains(status(), `"healthy":true`) })
}
