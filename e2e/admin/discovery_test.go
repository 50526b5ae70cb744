package admin

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/promtest"
	"skerry.internal/internal/testkit/waittest"
)

// trio is three coordinators and a runner on loopback, where Prometheus reaches the advertised addresses.
type trio struct {
	t         *testing.T
	dir       string
	endpoints map[string]string
	daemons   map[string]*devtest.Process
}

func (c *trio) start(program, name, config string) {
	config = fmt.Sprintf("name: %s\ndata_dir: %s/%[1]s\nmetrics_listen: \"\"\n%[3]s\n", name, c.dir, config)
	c.daemons[name] = &devtest.Process{T: c.t, Name: program, Args: []string{"--config", devtest.WriteFile(c.t, c.dir+"/"+name+".yaml", config)}}
	c.daemons[name].Start()
	c.t.Cleanup(c.daemons[name].Kill)
}

func (c *trio) coordinator(name, entry string) {
	address := devtest.FreePort(c.t)
	c.endpoints[name] = "https://" + address
	c.start("coordinator", name, fmt.Sprintf("listen: %s\nadvertise: https://%[1]s\ncluster: {listen: '%s', stabilization: 1s, %s}", address, devtest.FreePort(c.t), entry))
}

func (c *trio) caFile() string { return c.dir + "/c1/tls/identity.pem" }

// skerry runs a command as an admin, as soon as it succeeds.
func (c *trio) skerry(args ...string) string {
	var out []byte
	waittest.For(c.t, strings.Join(args, " "), func() error {
		token, err := os.ReadFile(c.dir + "/c1/admin.token")
		if err != nil {
			return err
		}
		cmd := exec.CommandContext(c.t.Context(), filepath.Join(devtest.BinDir, "skerry"), args...)
		cmd.Env = []string{"HOME=" + c.dir, "SKERRY_ENDPOINT=" + c.endpoints["c1"], "SKERRY_CA_FILE=" + c.caFile(), "SKERRY_TOKEN=" + strings.TrimSpace(string(token))}
		out, err = cmd.Output()
		return err
	})
	return strings.TrimSpace(string(out))
}

func (c *trio) joinToken(name, role string) string {
	return "join_token_file: " + devtest.WriteFile(c.t, c.dir+"/"+name+".token", c.skerry("cluster", "join-token", role))
}

func newTrio(t *testing.T) *trio {
	c := &trio{t: t, dir: t.TempDir(), endpoints: map[string]string{}, daemons: map[string]*devtest.Process{}}
	c.coordinator("c1", "bootstrap: true")
	for _, name := range []string{"c2", "c3"} {
		c.coordinator(name, fmt.Sprintf("join: ['%s'], %s", c.endpoints["c1"], c.joinToken(name, "--coordinator")))
	}
	c.start("runnerd", "store", fmt.Sprintf("storage_only: true\ncoordinators: ['%s', '%s']\n%s", c.endpoints["c1"], c.endpoints["c2"], c.joinToken("store", "--runner")))
	return c
}

func TestPrometheusFollowsTheLeader(t *testing.T) {
	t.Parallel()
	c := newTrio(t)
	p := promtest.Start(t, promtest.Cluster{Endpoint: c.endpoints["c2"], Token: c.skerry("token", "create", "--metrics", "prometheus"), CAFile: c.caFile()})
	p.Await(`sum(up{cluster="main"})`, 4)
	p.Await(`min(skerry_raft_members{state="voter"})`, 3)
	p.Await(`sum(skerry_raft_leader)`, 1)

	c.daemons["c1"].Kill() // the first leader
	p.Await(`up{instance="c1"}`, 0)
	p.Await(`sum(skerry_coordinator_runners{state="up"})`, 1)
	p.Await(`sum(skerry_runner_attached)`, 1)
	p.Await(`sum(up)`, 3)
	p.Await(`count(count by (instance) (count_over_time(up[1h])))`, 4)

	// The last coordinator still responds for itself.
	c.daemons["c3"].Kill()
	p.Await(`sum(up)`, 1)
	p.Await(`sum(skerry_raft_leader)`, 0)
	p.Await(`ALERTS{alertname="SkerryNoLeader",cluster="main"}`, 1)
}

func TestPrometheusSurvivesTheLossOfAnyCoordinator(t *testing.T) {
	t.Parallel()
	for role, lost := range map[string]string{"leader": "c1", "follower": "c2"} {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			c := newTrio(t)
			listed := promtest.Cluster{Endpoint: c.endpoints[lost], Second: c.endpoints[map[string]string{"c1": "c2", "c2": "c1"}[lost]], Third: c.endpoints["c3"],
				Token: c.skerry("token", "create", "--metrics", "prometheus"), CAFile: c.caFile()}
			p := promtest.Start(t, listed)
			p.Await(`sum(up)`, 4)
			p.Await(`min(skerry_raft_members{state="voter"})`, 3)
			p.Await(`count(up)`, 4)

			c.daemons[lost].Kill()
			restarted := promtest.Start(t, listed)
			for _, p := range []*promtest.Server{p, restarted} {
				p.Await(`up{instance="`+lost+`"}`, 0)
				p.Await(`count(timestamp(skerry_runner_attached) > 2 + scalar(min_over_time(timestamp(up{instance="`+lost+`"} == 0)[10m:1s])))`, 1)
				p.Await(`sum(up)`, 3)
				p.Await(`count(count_over_time(skerry_runner_attached[1h]))`, 1)
				p.Await(`count(ALERTS{alertname="SkerryTargetDown"})`, 1)
			}
		})
	}
}

func TestPrometheusAlertsWithoutTargets(t *testing.T) {
	t.Parallel()
	p := promtest.Start(t, promtest.Cluster{Endpoint: "http://" + devtest.FreePort(t), Token: "unused"})
	p.Await(`ALERTS{alertname="SkerryNoTargets"}`, 1)
}
