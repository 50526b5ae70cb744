package executions

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// startPrepared starts a new daemon's first command in a prepared sandbox.
func startPrepared(t *testing.T, d *devtest.Dev, c *devtest.Client, command string) *skerryv1.Execution {
	t.Helper()
	return d.StartPreparedWith(t, c, command, nil)
}

//skerry:test exempt=restarted,away: it needs a sandbox that the daemon's process has prepared, and reads that process's counters
func TestPreparedSandboxesEndWithTheDaemon(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	c := d.Admin()
	c.Wait(t, startPrepared(t, d, c, "true").Id)
	d.AwaitPrepared(1)
	pid := d.Ready.PID
	if count(d, nil).processes == 0 {
		t.Fatal("the prepared sandbox has no process")
	}
	d.Kill()
	d.Eventually("nothing is left", func() bool { return processes(d) == 0 && countCgroups(pid, nil) == 0 })
}

// A sandbox that was prepared after one command has nothing of that command's policy.
//
//skerry:test exempt=restarted,away: it needs a sandbox that the daemon's process has prepared, and reads that process's counters
func TestI7PreparedSandboxesGetTheirCommandsPolicy(t *testing.T) {
	t.Parallel()
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprintln(w, r.Header.Get("Key")) }))
	t.Cleanup(server.Close)
	dir := t.TempDir()
	private := func(name, text string) string {
		path := devtest.WriteFile(t, filepath.Join(dir, name), text)
		if err := os.Chmod(path, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	ca := private("ca.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	secret, address := private("secret", "one\n"), devtest.Page(t)
	other := "other.example" + address[strings.LastIndex(address, ":"):] // a prepared sandbox has its ports already
	policy := func(key, also string) string {
		return fmt.Sprintf("{allow: [%q, %q], headers: [{host: %[1]q, tls: true, ca_file: %[3]q, name: Key, value_file: %[4]q}], secrets: [{env: TOKEN, value_file: %[5]q}, {file: token, value_file: %[5]q}]}",
			server.Listener.Addr(), also, ca, private(key, key), secret)
	}
	configure := func(a string) string {
		return private("runnerd.yaml", fmt.Sprintf("network: {policies: {a: %s, b: %s, plain: {allow: [%q]}}}", a, policy("key-b", other), address))
	}
	d := devtest.NewWith(t, []string{"--runner-config", configure(policy("key-a", address))})
	c, launches := d.Admin(), map[string]int{}
	run := func(network, path, want string) {
		t.Helper()
		script := fmt.Sprintf(`echo "${TOKEN-none}" $(cat /run/secrets/token) $(curl -sf --noproxy '' %s) $(curl -sf --noproxy '' http://%s/)`, server.URL, address)
		e := c.Prints(t, &skerryv1.RunOptions{Network: network}, script, want+"\n")
		launches[path]++
		devtest.WantTexts(t, d.Metrics(), fmt.Sprintf("skerry_runner_launches_total{path=%q} %d\n", path, launches[path]))
		d.Said(fmt.Sprintf("msg=egress.* execution=%s policy=%s ", e.Id, network))
		d.AwaitPrepared(1)
	}
	run("a", "cold", "one one key-a the page")
	private("secret", "two\n")
	run("a", "prepared", "two two key-a the page")
	run("b", "prepared", "two two key-b")
	configure(policy("key-c", other))
	d.Command(nil, "daemon", "reload", "--all")
	run("a", "prepared", "two two key-c")
	configure(policy("key-c", "other.example"))
	d.Command(nil, "daemon", "reload", "--all")
	run("a", "cold", "two two key-c")

	if err := os.Remove(secret); err != nil {
		t.Fatal(err)
	}
	e := c.Wait(t, c.Start(t, "true", &skerryv1.RunOptions{Network: "a"}).Id)
	devtest.WantState(t, e, "failed", "start_failed")
	devtest.WantTexts(t, e.Verdict.Detail, "secret TOKEN: its value can't be read")
	d.AwaitPrepared(1)
	run("plain", "cold", "none the page")
	if d.Stop(); len(d.EgressEntries("[^.]*")) > 0 {
		t.Errorf("left: %v", d.EgressEntries("*"))
	}
}
