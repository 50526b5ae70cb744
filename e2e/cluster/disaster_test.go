package cluster

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/internal/testkit/waittest"
)

// command runs skerry as a user of one coordinator and gives what it prints.
type command struct {
	endpoint, token, caFile string
}

func (c command) run(args ...string) (string, error) {
	bin := os.Getenv("SKERRY_BIN")
	if bin == "" {
		bin = "../../bin"
	}
	cmd := exec.Command(filepath.Join(bin, "skerry"), args...)
	cmd.Env = append(os.Environ(), "SKERRY_ENDPOINT="+c.endpoint, "SKERRY_TOKEN="+c.token, "SKERRY_CA_FILE="+c.caFile)
	var errs bytes.Buffer
	cmd.Stderr = &errs
	out, err := cmd.Output()
	if err != nil {
		return errs.String(), err
	}
	return string(out), nil
}

func (b *testbed) must(c command, args ...string) string {
	b.t.Helper()
	out, err := c.run(args...)
	if err != nil {
		b.t.Fatalf("skerry %s: %v: %s", strings.Join(args, " "), err, out)
	}
	return out
}

// All coordinators are lost with their disks. As docs/operate/backup.md has it, a new
// cluster takes the saved state, and runners that join it bring all files along:
// they refused it, since it was not the cluster that they knew.
func TestAllCoordinatorsLost(t *testing.T) {
	t.Parallel()
	b := up(t, "--runners", "1")
	agent := b.newAgent("alice")
	b.sh(agent, "r1", "echo precious > file")
	saved := filepath.Join(t.TempDir(), "state")
	admin := command{b.Endpoint, b.AdminToken, b.CAFile}
	alice := command{b.Endpoint, agent, b.CAFile}
	b.sh(agent, "r1", "nl file > early; nl file > late")
	b.must(alice, "artifact", "declare", "early")
	b.must(alice, "artifact", "declare", "late", "--no-recipe")
	b.must(admin, "cluster", "snapshot", saved)
	b.must(alice, "artifact", "declare", "late")
	b.must(admin, "cluster", "snapshot", saved+"-later")

	b.run(append([]string{"kill"}, b.withRole("coordinator")...)...)
	data := filepath.Join(b.nodeDir("c1"), "data")
	if err := os.RemoveAll(data); err != nil {
		t.Fatal(err)
	}
	_ = b.try("start", "c1") // it waits for a cluster that it can't know any more
	first := command{endpoint: b.endpointOf("c1"), caFile: filepath.Join(data, "tls", "identity.pem")}
	waittest.Until(b.t, "admin token of the new cluster", func() bool {
		text, err := os.ReadFile(filepath.Join(data, "admin.token"))
		first.token = strings.TrimSpace(string(text))
		return err == nil && first.token != ""
	})
	b.must(first, "cluster", "restore", "--force", saved)

	admin.endpoint, admin.caFile = first.endpoint, first.caFile
	join := b.must(admin, "cluster", "join-token", "--runner", "--name", "r1")
	if err := os.WriteFile(filepath.Join(b.nodeDir("r1"), "join.token"), []byte(join), 0o600); err != nil {
		t.Fatal(err)
	}
	b.run("stop", "r1")
	if err := os.RemoveAll(filepath.Join(b.nodeDir("r1"), "data", "tls")); err != nil {
		t.Fatal(err)
	}
	_ = b.try("start", "--same-config", "r1")
	alice.endpoint, alice.caFile = first.endpoint, first.caFile
	waittest.Until(b.t, "the agent's file", func() bool {
		out, err := alice.run("sh", "cat file")
		return err == nil && out == "precious\n"
	})

	b.must(alice, "sh", "rm file early late")
	b.must(alice, "workspace", "prune", "--keep", "1")
	b.must(alice, "artifact", "rerun", "early")
	if out, _ := alice.run("artifact", "rerun", "late"); !strings.Contains(out, "NO_RECIPE") {
		t.Errorf("a recipe from after the snapshot: %s", out)
	}
	b.must(admin, "cluster", "restore", "--force", saved+"-later")
	waittest.Until(b.t, "the runner has kept the later recipe", func() bool {
		_, err := alice.run("artifact", "rerun", "late")
		return err == nil
	})
}
