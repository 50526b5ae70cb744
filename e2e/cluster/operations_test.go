package cluster

import (
	"archive/tar"
	"compress/gzip"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"skerry.internal/internal/testkit/waittest"
)

// secretSettings has credentials where operators put them. No call uses these services.
const secretSettings = `tools:
  webhook: {url: "https://localhost:1/hooks/s3cr3t-path"}
  sources: {lab: {command: [/bin/false, -k, s3cr3t-argument], env: {DSN: s3cr3t-variable}}}
`

func (b *testbed) asAdmin() command { return command{b.Endpoint, b.AdminToken, b.CAFile} }

// editConfig changes the configuration files of nodes and reloads them.
func (b *testbed) editConfig(edit func(string) string, nodes ...string) (outcome string) {
	b.t.Helper()
	for _, name := range nodes {
		file := filepath.Join(b.nodeDir(name), "config.yaml")
		if err := os.WriteFile(file, []byte(edit(readFile(b.t, file))), 0o600); err != nil {
			b.t.Fatal(err)
		}
	}
	waittest.Until(b.t, "a reload of all nodes", func() bool { // an election can interrupt it
		var err error
		outcome, err = b.asAdmin().run(append([]string{"daemon", "reload"}, nodes...)...)
		return err == nil
	})
	return outcome
}

const frequentSnapshots = "snapshots: {interval: 2s, keep: 2}\n"

func (b *testbed) scheduleSnapshots() {
	b.editConfig(func(text string) string { return text + "\n" + frequentSnapshots }, b.withRole("coordinator")...)
}

func (b *testbed) snapshotPaths() (paths []string) {
	var list struct{ Snapshots []struct{ Path string } }
	b.admin("DaemonService/ListScheduledSnapshots", map[string]any{}, &list)
	for _, s := range list.Snapshots {
		paths = append(paths, s.Path)
	}
	return paths
}

// checkScheduledRestore restores a scheduled snapshot, which must have agent but no later one.
func (b *testbed) checkScheduledRestore(t *testing.T, agent string) {
	waittest.Until(b.t, "a second snapshot", func() bool { return len(b.snapshotPaths()) > 1 })
	b.editConfig(func(text string) string { return strings.Replace(text, frequentSnapshots, "", 1) }, b.withRole("coordinator")...)
	path := b.snapshotPaths()[0]
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Fatalf("%s: %v, %v", path, info, err)
	}
	if out := b.must(b.asAdmin(), "cluster", "snapshots"); !strings.Contains(out, path) {
		t.Errorf("%s is not listed:\n%s", path, out)
	}
	later := command{b.Endpoint, b.newAgent("later"), b.CAFile}
	b.must(b.asAdmin(), "cluster", "restore", path)
	b.as(agent, "TokenService/GetOwnToken", map[string]any{}, nil)
	waittest.Until(b.t, "refusal of the later token", func() bool {
		out, _ := later.run("token", "show")
		return strings.Contains(out, "UNAUTHENTICATED")
	})
}

var privateKey = regexp.MustCompile(`PRIVATE KEY-----\n(.{40})`)

// checkBundle collects a bundle while a coordinator and a runner are down.
func (b *testbed) checkBundle(t *testing.T, agent string) {
	behind := b.add("runner", "--via", b.add("proxy"))
	withPassword := func(text string) string {
		return strings.Replace(text, "proxy: http://", "proxy: http://ann:s3cr3t-password@", 1)
	}
	if out := b.editConfig(withPassword, behind); !strings.Contains(out, "restart to apply proxy") {
		t.Errorf("reload: %s", out)
	}
	b.run("stop", behind)
	b.run("start", "--same-config", behind)
	secrets := []string{"s3cr3t", agent, b.AdminToken, strings.TrimSpace(readFile(t, filepath.Join(b.nodeDir("r1"), "join.token")))}
	for _, name := range append(b.withRole("coordinator"), b.withRole("runner")...) {
		secrets = append(secrets, privateKey.FindStringSubmatch(readFile(t, filepath.Join(b.nodeDir(name), "data", "tls", "key.pem")))[1])
	}
	b.awaitLeader()
	down, alive := b.followers()[0], b.followers()[1]
	b.run("kill", down, "r2")
	file := filepath.Join(t.TempDir(), "bundle.tar.gz")
	var summary struct{ Missing []struct{ Name string } }
	waittest.Until(b.t, "a bundle that lacks only the killed nodes", func() bool {
		out, err := command{strings.Join(b.Endpoints, ","), b.AdminToken, b.CAFile}.run("debug", "bundle", "--json", "-o", file)
		return err == nil && json.Unmarshal([]byte(out), &summary) == nil && len(summary.Missing) == 2
	})
	if summary.Missing[0].Name != "coordinator/"+down || summary.Missing[1].Name != "runner/r2" {
		t.Errorf("missing: %v", summary.Missing)
	}
	files := readArchive(t, file)
	for name, want := range map[string]string{"summary.json": "runner/r2", "cluster.json": "members", "runners.json": "r2", "daemons.json": "lastReload", "snapshots.json": ".snapshot",
		"runner/" + behind + "/config.yaml": "proxy: http://[redacted]@", "runner/r1/log.txt": "link open", "runner/r1/doctor.txt": "bubblewrap", "runner/r1/metrics.txt": "skerry_npu_devices",
		"runner/r1/goroutines.txt": "runnerd", "coordinator/" + alive + "/log.txt": "configuration reloaded", "coordinator/" + alive + "/config.yaml": "raft:"} {
		if !strings.Contains(files[name], want) {
			t.Errorf("%s lacks %q:\n%.2000s", name, want, files[name])
		}
	}
	for name, text := range files {
		for _, secret := range secrets {
			if strings.Contains(text, secret) {
				t.Errorf("%s contains %q", name, secret)
			}
		}
	}
}

func readArchive(t *testing.T, path string) map[string]string {
	t.Helper()
	plain, err := gzip.NewReader(strings.NewReader(readFile(t, path)))
	if err != nil {
		t.Fatal(err)
	}
	files := map[string]string{}
	for archive := tar.NewReader(plain); ; {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		text, readErr := io.ReadAll(archive)
		if err := errors.Join(err, readErr); err != nil {
			t.Fatal(err)
		}
		files[strings.TrimPrefix(header.Name, "skerry-debug/")] = string(text)
	}
}
