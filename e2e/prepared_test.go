package e2e

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func (d *dev) awaitPrepared(n int) {
	d.t.Helper()
	d.eventually("sandboxes are prepared", func() bool {
		return strings.Contains(d.metrics(), fmt.Sprintf("skerry_runner_prepared_sandboxes %d\n", n))
	})
}

// startPrepared starts a new daemon's first command in a prepared sandbox.
func (d *dev) startPrepared(t *testing.T, c *client, command string) *skerryv1.Execution {
	t.Helper()
	return d.startPreparedWith(t, c, command, nil)
}

func (d *dev) startPreparedWith(t *testing.T, c *client, command string, o *skerryv1.RunOptions) *skerryv1.Execution {
	t.Helper()
	c.wait(t, c.start(t, "true", o).Id)
	d.awaitPrepared(1)
	e := c.start(t, command, o)
	d.eventually("the prepared sandbox is used", func() bool {
		return strings.Contains(d.metrics(), `skerry_runner_launches_total{path="prepared"} 1`)
	})
	return e
}

func TestPreparedSandboxesEndWithTheDaemon(t *testing.T) {
	t.Parallel()
	d := newDev(t)
	c := d.admin()
	c.wait(t, d.startPrepared(t, c, "true").Id)
	d.awaitPrepared(1)
	pid := d.ready.PID
	if d.count(nil).processes == 0 {
		t.Fatal("the prepared sandbox has no process")
	}
	d.kill()
	d.eventually("nothing is left", func() bool { return d.processes() == 0 && countCgroups(pid, nil) == 0 })
}

// A sandbox that was prepared after one command has nothing of that command's policy.
func TestI7PreparedSandboxesGetTheirCommandsPolicy(t *testing.T) {
	t.Parallel()
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprintln(w, r.Header.Get("Key")) }))
	t.Cleanup(server.Close)
	dir := t.TempDir()
	private := func(name, text string) string {
		path := writeFile(t, filepath.Join(dir, name), text)
		if err := os.Chmod(path, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	ca := private("ca.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	secret, address := private("secret", "one\n"), page(t)
	policy := func(key, also string) string {
		return fmt.Sprintf("{allow: [%q, %q], headers: [{host: %[1]q, tls: true, ca_file: %[3]q, name: Key, value_file: %[4]q}], secrets: [{env: TOKEN, value_file: %[5]q}, {file: token, value_file: %[5]q}]}",
			server.Listener.Addr(), also, ca, private(key, key), secret)
	}
	configure := func(a string) string {
		return private("runnerd.yaml", fmt.Sprintf("network: {policies: {a: %s, b: %s, plain: {allow: [%q]}}}", a, policy("key-b", "other.example"), address))
	}
	d := newDevWith(t, []string{"--runner-config", configure(policy("key-a", address))})
	c, launches := d.admin(), map[string]int{}
	run := func(network, path, want string) {
		t.Helper()
		script := fmt.Sprintf(`echo "${TOKEN-none}" $(cat /run/secrets/token) $(curl -sf --noproxy '' %s) $(curl -sf --noproxy '' http://%s/)`, server.URL, address)
		e := c.prints(t, &skerryv1.RunOptions{Network: network}, script, want+"\n")
		launches[path]++
		wantTexts(t, d.metrics(), fmt.Sprintf("skerry_runner_launches_total{path=%q} %d\n", path, launches[path]))
		d.said(fmt.Sprintf("msg=egress.* execution=%s policy=%s ", e.Id, network))
		d.awaitPrepared(1)
	}
	run("a", "cold", "one one key-a the page")
	private("secret", "two\n")
	run("a", "prepared", "two two key-a the page")
	run("b", "prepared", "two two key-b")
	configure(policy("key-c", "other.example"))
	d.command(nil, "daemon", "reload", "--all")
	run("a", "prepared", "two two key-c")

	if err := os.Remove(secret); err != nil {
		t.Fatal(err)
	}
	e := c.wait(t, c.start(t, "true", &skerryv1.RunOptions{Network: "a"}).Id)
	wantState(t, e, "failed", "start_failed")
	wantTexts(t, e.Verdict.Detail, "secret TOKEN: its value can't be read")
	d.awaitPrepared(1)
	run("plain", "cold", "none the page")
	if d.stop(); len(d.egressEntries("[^.]*")) > 0 {
		t.Errorf("left: %v", d.egressEntries("*"))
	}
}
