package compat

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/internal/testkit/waittest"
)

// raftConfig elects quickly, and keeps the leader in office while the writes of other tests stall its log.
const raftConfig = "raft: {heartbeat_timeout: 100ms, election_timeout: 100ms, stall_timeout: 1h}"

// cluster is a coordinator, c1, and two runners on loopback. Runner r1
// authenticates with a certificate, r2 with a token.
type cluster struct {
	t                *testing.T
	bin, dir         string
	endpoint, caFile string
	admin            string
	metrics          map[string]string // base URLs by daemon name
	runners          []string
	daemons          []*exec.Cmd
	release          int    // in an upgrade, the index of the release that writes the data
	home             string // in an upgrade, the directory in which r1 mounts binds
}

// newCluster starts the programs in bin, with more configuration by daemon name.
func newCluster(t *testing.T, bin string, more map[string]string) *cluster {
	t.Helper()
	if _, err := exec.LookPath("bwrap"); err != nil {
		missing(t, "bubblewrap")
	}
	var addresses [5]string
	for i := range addresses {
		addresses[i] = suitetest.FreeAddress(t)
	}
	c := &cluster{t: t, bin: bin, dir: t.TempDir(), endpoint: "https://" + addresses[3], metrics: map[string]string{}, runners: []string{"r1", "r2"}}
	c.caFile = c.dir + "/c1/tls/identity.pem"
	configs := []string{
		fmt.Sprintf("listen: %s\nadvertise: %s\ncluster: {listen: '%s', bootstrap: true}\n%s", addresses[3], c.endpoint, addresses[4], raftConfig),
		fmt.Sprintf("coordinators: ['%s']\njoin_token_file: %s/r1.token", c.endpoint, c.dir),
		fmt.Sprintf("coordinators: ['%s']\ntoken_file: %s/r2.token\ntls: {ca_file: %s}", c.endpoint, c.dir, c.caFile),
	}
	for i, name := range []string{"c1", "r1", "r2"} {
		c.metrics[name] = "http://" + addresses[i]
		c.write(name+".yaml", fmt.Sprintf("name: %s\ndata_dir: %s/%[1]s\nmetrics_listen: %[3]s\n%s\n%s\n", name, c.dir, addresses[i], configs[i], more[name]))
	}
	t.Cleanup(c.stop)
	c.start("coordinator", "c1")
	c.admin = strings.TrimSpace(readFile(t, c.dir+"/c1/admin.token"))
	c.write("r1.token", c.skerry(c.admin, "cluster", "join-token", "--runner"))
	c.write("r2.token", c.skerry(c.admin, "token", "create", "--runner", "r2"))
	c.awaitRunners(c.launchRunners())
	return c
}

func (c *cluster) write(name, text string) {
	check(c.t, os.WriteFile(filepath.Join(c.dir, name), []byte(text), 0o600))
}

// start runs a daemon and waits until it is ready.
func (c *cluster) start(program, name string) {
	c.awaitStatus(c.launch(program, name), name, "/readyz")
}

func (c *cluster) launch(program, name string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(c.bin, program), "--config", filepath.Join(c.dir, name+".yaml"))
	cmd.Stderr = new(bytes.Buffer)
	check(c.t, cmd.Start())
	c.daemons = append(c.daemons, cmd)
	return cmd
}

func (c *cluster) awaitStatus(cmd *exec.Cmd, name, path string) {
	waittest.WhileRunning(c.t, cmd.Process, path+" of "+name, func() error {
		res, err := http.Get(c.metrics[name] + path)
		if err != nil {
			return err
		}
		defer res.Body.Close()
		if res.StatusCode != http.StatusOK {
			return errors.New(res.Status)
		}
		return nil
	})
}

// launchRunners returns when all runners have opened their data. They need no coordinator for that.
func (c *cluster) launchRunners() map[string]*exec.Cmd {
	runners := map[string]*exec.Cmd{}
	for _, name := range c.runners {
		runners[name] = c.launch("runnerd", name)
	}
	for name, cmd := range runners {
		c.awaitStatus(cmd, name, "/healthz")
	}
	return runners
}

func (c *cluster) awaitRunners(runners map[string]*exec.Cmd) {
	for name, cmd := range runners {
		c.awaitStatus(cmd, name, "/readyz")
		c.await(name+` +up`, c.admin, "runner", "list")
	}
}

// join starts another runner.
func (c *cluster) join(name, token, more string) {
	address := suitetest.FreeAddress(c.t)
	c.metrics[name], c.runners = "http://"+address, append(c.runners, name)
	c.write(name+".token", token)
	c.write(name+".yaml", fmt.Sprintf("name: %s\ndata_dir: %s/%[1]s\njoin_token_file: %[2]s/%[1]s.token\nmetrics_listen: %[3]s\ncoordinators: ['%s']\n%s\n", name, c.dir, address, c.endpoint, more))
	c.start("runnerd", name)
}

func (c *cluster) stop() {
	for len(c.daemons) > 0 {
		c.stopLast()
	}
}

// stopLast stops the daemon that was started last.
func (c *cluster) stopLast() {
	cmd := c.daemons[len(c.daemons)-1]
	c.daemons = c.daemons[:len(c.daemons)-1]
	_ = cmd.Process.Signal(syscall.SIGTERM)
	if err := cmd.Wait(); err != nil || c.t.Failed() {
		c.t.Errorf("%s: %v\n%s", cmd, cmd.ProcessState, cmd.Stderr)
	}
}

// abandonOnFailure ends the work that an agent has left in a failed test, which would outlive the daemons.
func (c *cluster) abandonOnFailure(agent string) {
	c.t.Cleanup(func() {
		if c.t.Failed() {
			_ = c.command(c.admin, "agent", "cancel", agent).Run() // the daemons may be gone
		}
	})
}

// upgrade restarts the daemons from bin with the same configuration and data. The coordinator starts last,
// because it gives up a rank whose runner is missing for 20 s, and a runner can take that long on a busy host.
func (c *cluster) upgrade(bin string) {
	c.stop()
	c.bin = bin
	runners := c.launchRunners()
	c.start("coordinator", "c1")
	c.daemons = slices.Concat(c.daemons[len(runners):], c.daemons[:len(runners)]) // it stops last too
	c.awaitRunners(runners)
}

func (c *cluster) command(token string, args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(c.bin, "skerry"), args...)
	cmd.Env = []string{"SKERRY_ENDPOINT=" + c.endpoint, "SKERRY_TOKEN=" + token, "SKERRY_CA_FILE=" + c.caFile, "SKERRY_CONTEXT=" + c.dir + "/none"}
	return cmd
}

// skerry runs a CLI command that must succeed.
func (c *cluster) skerry(token string, args ...string) string {
	c.t.Helper()
	return strings.TrimSpace(output(c.t, c.command(token, args...)))
}

// expect returns the match of pattern in the output of a CLI command.
func (c *cluster) expect(pattern, token string, args ...string) string {
	c.t.Helper()
	out := c.skerry(token, args...)
	match := regexp.MustCompile(pattern).FindString(out)
	if match == "" {
		c.t.Fatalf("skerry %q: no %s in:\n%s", args, pattern, out)
	}
	return match
}

// await repeats a CLI command until its output matches pattern.
func (c *cluster) await(pattern, token string, args ...string) {
	c.t.Helper()
	waittest.For(c.t, fmt.Sprintf("%s from skerry %q", pattern, args), func() error {
		if out := c.skerry(token, args...); !regexp.MustCompile(pattern).MatchString(out) {
			return errors.New(out)
		}
		return nil
	})
}

// refused runs a CLI command that must fail for a reason.
func (c *cluster) refused(reason, token string, args ...string) {
	c.t.Helper()
	if out, err := c.command(token, args...).CombinedOutput(); err == nil || !strings.Contains(string(out), reason) {
		c.t.Errorf("skerry %q: %v, want %s:\n%s", args, err, reason, out)
	}
}

// call makes an RPC that must succeed, as the admin.
func (c *cluster) call(method, body string) string {
	c.t.Helper()
	status, text := c.request(c.t, http.MethodPost, c.endpoint+"/skerry.v1."+method, body)
	if status != http.StatusOK {
		c.t.Fatalf("%s: %s", method, text)
	}
	return text
}

// request makes an HTTP request as the admin.
func (c *cluster) request(t *testing.T, method, url, body string) (status int, text string) {
	t.Helper()
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(readFile(t, c.caFile)))
	req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	check(t, err)
	req.Header = http.Header{"Authorization": {"Bearer " + c.admin}, "Content-Type": {"application/json"}}
	res, err := (&http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}).RoundTrip(req)
	check(t, err)
	defer res.Body.Close()
	data, err := io.ReadAll(res.Body)
	check(t, err)
	return res.StatusCode, string(data)
}

// wantMarked waits for the end of an execution, whose result must be the cluster's fault.
func (c *cluster) wantMarked(token, execution, cause, detail string) {
	c.t.Helper()
	status := []string{"exec", "status", execution, "--json"}
	c.await(`"verdict"`, token, status...)
	c.expect(`"cause": *"`+cause+`"`, token, status...)
	c.expect(detail, token, status...)
}
