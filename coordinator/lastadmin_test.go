package coordinator

import (
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/access/rules"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// revocations are the ways in which an admin can revoke its own token.
var revocations = map[string]func(k *cluster, agent, secret string, force bool) error{
	"revoke": func(k *cluster, _, secret string, force bool) error {
		id, _, _ := auth.ParseSecret(secret)
		_, err := k.as(secret).tokens.RevokeToken(k.t.Context(), connect.NewRequest(&skerryv1.RevokeTokenRequest{TokenId: id, Force: force}))
		return err
	},
	"archive": func(k *cluster, agent, secret string, force bool) error {
		_, err := k.as(secret).agents.ArchiveAgent(k.t.Context(), connect.NewRequest(&skerryv1.ArchiveAgentRequest{Agent: agent, Force: force}))
		return err
	},
}

func TestLastAdminTokenNeedsForce(t *testing.T) {
	for name, revoke := range revocations {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				k := start(t)
				last := k.token("admin", "last")
				k.token("agent", "ann")
				expiredToken(k)
				if err := revoke(k, "other", k.token("admin", "other"), false); err != nil {
					t.Fatalf("one of two: %v", err)
				}
				if err := revoke(k, "last", last, false); problem.Of(err).GetReason() != problem.LastAdminToken || !k.issuer.Valid(last, "admin", "last") {
					t.Fatalf("without force: %v", err)
				}
				if err := revoke(k, "last", last, true); err != nil || k.issuer.Valid(last, "admin", "last") {
					t.Fatalf("with force: %v", err)
				}
			})
		})
	}
}

func TestConcurrentRevocationsLeaveOneAdmin(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		secrets := make([]string, 16)
		for i := range secrets {
			secrets[i] = k.token("admin", "a"+sprint(i))
		}
		var all sync.WaitGroup
		for i, secret := range secrets {
			all.Go(func() { _ = revocations[[]string{"revoke", "archive"}[i%2]](k, "a"+sprint(i), secret, false) })
		}
		all.Wait()
		if left := slices.DeleteFunc(k.state.Read().Tokens(), func(t *raftlogv1.Token) bool { return t.GetRevoked() != nil }); len(left) != 1 {
			t.Errorf("%d admin tokens are left, want 1", len(left))
		}
	})
}

func TestRecoveryAfterArchivingTheAdmin(t *testing.T) {
	dir := filepath.Join(t.TempDir(), strings.Repeat("longer-than-a-socket-address", 5))
	k := startWith(t, testConfig(dir))
	if err := revocations["archive"](k, "admin", k.token("admin", "admin"), true); err != nil {
		t.Fatal(err)
	}
	prune := &raftlogv1.PruneTokens{Before: timestamppb.New(time.Now().Add(time.Hour)), Limit: 10}
	if _, err := k.node.Apply(t.Context(), &raftlogv1.Command{Op: &raftlogv1.Command_PruneTokens{PruneTokens: prune}}); err != nil {
		t.Fatal(err)
	}
	if _, err := k.Bootstrap(t.Context(), filepath.Join(dir, AdminTokenFile)); err != nil {
		t.Errorf("start after the tokens were pruned: %v", err)
	}
	for agent, want := range map[string]string{"admin": "--agent", "No Name": "not a valid name"} {
		if _, err := IssueAdminToken(t.Context(), dir, agent); !strings.Contains(sprint(err), want) {
			t.Errorf("agent %q: %v, want %q", agent, err, want)
		}
	}
	if secret, err := IssueAdminToken(t.Context(), dir, "ops"); err != nil || !k.issuer.Valid(secret, "admin", "ops") {
		t.Errorf("no valid token: %v", err)
	}
	if secret, err := k.EnsureToken(t.Context(), filepath.Join(dir, "dev.token"), "admin", "admin"); err != nil || !k.issuer.Valid(secret, "admin", "admin-2") {
		t.Errorf("no token for skerry dev to start with: %v", err)
	}
	if info, err := os.Stat(filepath.Join(dir, "admin")); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("the socket's directory is not private: %v, %v", info, err)
	}
}

//skerry:test slow
func TestRecoveryOnEveryMember(t *testing.T) {
	f := startFleet(t, 3)
	agent := f.mustToken("agent", "ann")
	for _, n := range f.running() {
		waittest.Until(f.t, "a token from "+n.name, func() bool {
			secret, err := IssueAdminToken(t.Context(), n.cfg.DataDir, "admin")
			return err == nil && f.leader().issuer.Valid(secret, "admin", "admin")
		})
		// A follower must not lend its certificate to API callers.
		api := &cluster{t: t, url: n.cfg.Advertise, http1: n.client(false)}
		for token, want := range map[string]int{"": http.StatusUnauthorized, agent: http.StatusForbidden} {
			if status, body := api.post(rules.RecoveryPath, token, `{"subject":"ann"}`); status != want {
				t.Errorf("API port of %s: %d %s, want %d", n.name, status, body, want)
			}
		}
	}
}
