package networks

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

//skerry:test quick
func TestNetworkPolicies(t *testing.T) {
	t.Parallel()
	address := devtest.Page(t)
	d := devtest.NewNetworkDev(t, address)
	admin := d.Admin()
	res, err := admin.Tokens.CreateToken(t.Context(), connect.NewRequest(&skerryv1.CreateTokenRequest{Subject: "ann", NetworkPolicies: []string{"web"}}))
	if err != nil {
		t.Fatal(err)
	}
	ann := d.Client(res.Msg.Secret)
	ben, _ := d.Agent("ben")
	for name, c := range map[string]struct {
		client  *devtest.Client
		network string
		refused string
	}{
		"by token": {ann, "web", ""}, "public": {ben, "docs", ""}, "admin": {admin, "web", ""},
		"not for this token": {ben, "web", "use one of: none, docs;"}, "unknown": {ann, "internet", "use one of: none, docs, web;"},
	} {
		t.Run(name, func(t *testing.T) {
			o := &skerryv1.RunOptions{Network: c.network, WaitMs: devtest.Millis(20 * time.Second)}
			res, err := c.client.Executions.RunShell(t.Context(), connect.NewRequest(&skerryv1.RunShellRequest{Command: devtest.Fetch(address), Options: o}))
			if c.refused != "" {
				if p := problem.Of(err); p.GetReason() != problem.Unsupported || p.GetField() != "options.network" || !strings.Contains(p.GetRemedy(), c.refused) {
					t.Fatalf("%v, %v", err, p)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			e := res.Msg.Execution
			devtest.WantState(t, e, "completed", "exited")
			if e.Stdout.Text != "the page\n" || e.Command.Network != c.network {
				t.Errorf("stdout %q, record %v", e.Stdout.Text, e.Command)
			}
		})
	}
	// Without a policy there is none, and the record says so.
	e := ann.Sh(t, "env | grep -i _proxy= || echo no proxy; ls -A /.skerry/net; exec 3<>/dev/tcp/127.0.0.1/3128")
	if e.State != "failed" || e.Stdout.Text != "no proxy\n" || e.Command.Network != "none" {
		t.Errorf("%v", e)
	}
	// A denial tells what to do, and is in the metrics.
	e = ann.Wait(t, ann.Start(t, devtest.Fetch(strings.Replace(devtest.ServePage(t, "127.0.0.1:0"), "127.0.0.1", "localhost", 1)), &skerryv1.RunOptions{Network: "web"}).Id)
	if !strings.Contains(e.Stdout.Text, `ask the operator of runner "local" to extend network.policies.web.allow`) {
		t.Errorf("denial: %q %q", e.Stdout.Text, e.Stderr.GetText())
	}
	d.Eventually("the denial is counted", func() bool {
		return strings.Contains(d.Metrics(), `skerry_egress_requests_total{decision="deny",method="http",policy="web",reason="not_allowed"} 1`)
	})
	if m := d.Metrics(); !strings.Contains(m, "skerry_egress_sockets 0") {
		t.Error("a socket is left")
	}
}

// I2: the daemon is killed; the execution that goes on has its network again
// when the daemon is back, at the same place.
//
//skerry:test exempt=restarted: it needs a sandbox that the daemon's process has prepared, and reads that process's counters
func TestI2NetworkSurvivesKill9(t *testing.T) {
	t.Parallel()
	address := devtest.Page(t)
	d := devtest.NewNetworkDev(t, address)
	c := d.Admin()
	e := d.StartPreparedWith(t, c, devtest.Fetch(address)+`; echo ready; while [ ! -e /workspace/go ]; do (f) > got 2>&1 || true; [ "$(cat got)" = "the page" ] && echo again || echo without; sleep 0.2; done`,
		&skerryv1.RunOptions{Network: "web"})
	d.Eventually("its first page", func() bool { return strings.Contains(c.Log(t, e.Id, ""), "the page\nready\nagain\n") })
	for range 2 {
		d.Kill()
		d.Start()
		c = d.Admin()
		before := strings.Count(c.Log(t, e.Id, ""), "again\n")
		d.Eventually("pages after the restart", func() bool { return strings.Count(c.Log(t, e.Id, ""), "again\n") > before+2 })
		if got := c.Get(t, e.Id); got.State != "running" {
			t.Fatalf("%v", got)
		}
	}
	if _, err := c.Executions.CancelExecution(t.Context(), connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: e.Id})); err != nil {
		t.Fatal(err)
	}
	c.Wait(t, e.Id)
	if left := egressDirs(d); len(left) != 0 {
		t.Errorf("left: %v", left)
	}
}

// egressDirs omits one directory, that of a prepared sandbox.
func egressDirs(d *devtest.Dev) []string {
	matches := d.EgressEntries("*")
	if i := slices.IndexFunc(matches, func(dir string) bool { return strings.HasPrefix(filepath.Base(dir), "prepared_") }); i >= 0 {
		return slices.Delete(matches, i, i+1)
	}
	return matches
}

// A policy that goes from the configuration: what runs under it is denied all,
// what waited for it does not start and says why, and what ended meanwhile
// leaves nothing.
func TestNetworkPolicyRemoved(t *testing.T) {
	t.Parallel()
	address := devtest.Page(t)
	d := devtest.NewNetworkDev(t, address)
	c := d.Admin()
	running := c.Start(t, devtest.Fetch(address)+`; while :; do (exec 3<>/dev/tcp/127.0.0.1/3128; printf 'GET http://`+address+`/ HTTP/1.1\r\nHost: `+address+`\r\n\r\n' >&3; head -1 <&3) || true; sleep 0.2; done`, &skerryv1.RunOptions{Network: "web"})
	waiting := c.Start(t, devtest.Fetch(address), &skerryv1.RunOptions{Network: "web"})
	d.Eventually("it runs", func() bool { return strings.Contains(c.Log(t, running.Id, ""), "the page") })
	d.Kill()
	devtest.WriteFile(t, d.Args[1], "network: {policies: {docs: {allow: ['"+address+"'], public: true}}}\n")
	d.Start()
	c = d.Admin()
	d.Eventually("it is denied all", func() bool { return strings.Contains(c.Log(t, running.Id, ""), "(policy_removed)") })
	if _, err := c.Executions.CancelExecution(context.Background(), connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: running.Id})); err != nil {
		t.Fatal(err)
	}
	end := c.Wait(t, waiting.Id)
	devtest.WantState(t, end, "failed", "start_failed")
	if !strings.Contains(end.Verdict.Detail, `"web" is no longer in the runner's configuration`) {
		t.Errorf("%v", end.Verdict)
	}
	if left := egressDirs(d); len(left) != 0 {
		t.Errorf("left: %v", left)
	}
}

// A server with a private address is reached by a name of the host's own file
// once the policy has both, and not before.
func TestNetworkOfASite(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	_, port, _ := net.SplitHostPort(l.Addr().String())
	s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprintln(w, "for "+r.Host) })}
	go func() { _ = s.Serve(l) }()
	t.Cleanup(func() { s.Close() })
	name := "localhost:" + port
	for rules, want := range map[string]string{
		fmt.Sprintf("%q", name): "special_address",
		fmt.Sprintf("%q, '127.0.0.1:%s', '[::1]:%s'", name, port, port): "for " + name,
	} {
		file := devtest.WriteFile(t, filepath.Join(t.TempDir(), "runnerd.yaml"), "network: {default: site, policies: {site: {public: true, allow: ["+rules+"]}}}\n")
		d := devtest.NewWith(t, []string{"--runner-config", file})
		e := d.Admin().Sh(t, strings.Replace(devtest.Fetch(name), "tail -1", "cat", 1))
		if !strings.Contains(e.Stdout.GetText(), want) || e.Command.Network != "site" {
			t.Errorf("rules %s: %v", rules, e)
		}
		d.Stop()
	}
}

// Executions one after the other leave no descriptor or directory behind.
//
//skerry:test exempt=restarted: it looks for leaks in one process of the daemon
func TestNetworkLeavesNothing(t *testing.T) {
	t.Parallel()
	address := devtest.Page(t)
	d := devtest.NewNetworkDev(t, address)
	c := d.Admin()
	run := func() {
		e := c.Wait(t, c.Start(t, devtest.Fetch(address), &skerryv1.RunOptions{Network: "web"}).Id)
		if e.Stdout.GetText() != "the page\n" {
			t.Fatalf("%v", e)
		}
	}
	for range 10 {
		run()
	}
	fds := func() int {
		entries, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", d.Ready.PID))
		if err != nil {
			t.Fatal(err)
		}
		return len(entries)
	}
	// Both keep descriptors, and would otherwise appear at any time.
	d.FillJournalPool(c)
	run()
	d.AwaitPrepared(1)
	before := devtest.Settled(d, fds)
	for range suitetest.Size(15, 50) {
		run()
	}
	d.Eventually("descriptors as before", func() bool { return fds() <= before+2 })
	if left := egressDirs(d); len(left) != 0 {
		t.Errorf("left: %v", left)
	}
}
