package cluster

import (
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/internal/testkit/waittest"
)

func TestI11DamagedReplicaIsBehindUntilItIsRepaired(t *testing.T) {
	t.Parallel()
	b := up(t, "--runners", "2", "--coordinator-set", "replication.policy=on_commit", "--runner-yaml", "store: {scrub_every: 200ms}\n")
	ada := b.newAgent("ada")
	id := b.sh(ada, "r1", "printf precious > f").Workspace
	current := func() bool {
		ws := b.workspaces(ada)[0]
		return ws.Head.Seq > 0 && ws.Replication.Seq == ws.Head.Seq
	}
	waittest.Until(b.t, "a current replica", current)
	b.run("stop", "r1")
	suitetest.DamageStore(t, filepath.Join(b.nodeDir("r2"), "data", "cas"), func(stored []byte) bool { return string(stored) == "precious" })
	wantBehind := func() {
		t.Helper()
		waittest.Until(b.t, "a replica that is behind", func() bool {
			list, _ := b.asAdmin().run("workspace", "list", "--all")
			return strings.Contains(list, `the replica is behind: runner "r2" has damage in its content, and no connected runner has a good copy`)
		})
		waittest.Until(b.t, "metrics of the damage", func() bool {
			return strings.Contains(b.metricsOf(b.Leader), "\nskerry_coordinator_replicas_behind 1\n") &&
				strings.Contains(b.metricsOf(b.Leader), "\nskerry_coordinator_damaged_runners 1\n") &&
				strings.Contains(b.metricsOf("r2"), "\nskerry_runner_store_damaged_objects 1\n")
		})
		if out, err := b.asAdmin().run("workspace", "reassign", id); err == nil || !strings.Contains(out, "--accept-loss") || current() {
			t.Fatalf("failover to the damaged replica: %v, %s", err, out)
		}
		if out, err := b.asAdmin().run("runner", "remove", "r1"); err == nil || !strings.Contains(out, "other copies are damaged") {
			t.Fatalf("removal of the only good copy: %v, %s", err, out)
		}
	}
	wantBehind()

	// The runner remembers its damage without another scrub, and a new leader learns of it.
	b.restartWith("r2", strings.NewReplacer("200ms", "0s").Replace)
	b.run("kill", b.awaitLeader())
	b.awaitLeader()
	wantBehind()

	b.run("start", "r1")
	waittest.Until(b.t, "the repair", current)
	b.run("stop", "r1")
	b.admin("WorkspaceService/ReassignWorkspace", map[string]any{"workspace": id}, nil)
	if text := b.read(ada, map[string]any{"runner": "r2"}, "f"); text != "precious" {
		t.Errorf("after the failover: %q", text)
	}
}

// metricsOf returns a node's metrics, or "" if it does not respond.
func (b *testbed) metricsOf(name string) string {
	for _, n := range b.Nodes {
		if n.Name != name {
			continue
		}
		if res, err := http.Get(n.MetricsURL + "/metrics"); err == nil {
			defer res.Body.Close()
			text, _ := io.ReadAll(res.Body)
			return string(text)
		}
	}
	return ""
}
