//go:build harness

package clients

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/harnesstest"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const harnessListener = "listen: 127.0.0.1:0\nnetwork: " + harnesstest.Network

// harnessDev starts skerry dev as root or as an ordinary user.
func harnessDev(t *testing.T, site harnesstest.Site, uid string) devtest.E2BAPI {
	dir, err := os.MkdirTemp("", "harness")
	if err != nil {
		t.Fatal(err)
	}
	const install = `cp "${2%/*}"/skerry "${2%/*}"/skerry-dev "${2%/*}"/runnerd-shim "${2%/*}"/runnerd-tools "$0" && chown -R "$1" "$0" && id=$1 && shift 2 &&
		exec setpriv --reuid "$id" --regid "$id" --clear-groups "$0/skerry" "$@"`
	d := &devtest.Dev{T: t, Dir: dir, Wrapper: []string{"sh", "-c", install, dir, uid}, Args: []string{"--fake-npus", "2",
		"--runner-config", devtest.WriteFile(t, dir+"/runnerd.yaml", site.Registry+site.Policy), "--e2b-config", devtest.WriteFile(t, dir+"/e2b.yaml", harnessListener)}}
	t.Cleanup(func() { d.Kill(); d.RemoveData(dir) })
	d.Start()
	m := d.Machines(t, d.Ready.Token)
	t.Cleanup(func() {
		for _, in := range devtest.Succeed(t, m.API().ListInstances, &skerryv1.ListInstancesRequest{}).Instances {
			t.Errorf("an instance is left: %v", in)
			devtest.Succeed(t, m.API().DeleteInstance, &skerryv1.DeleteInstanceRequest{InstanceId: in.Id})
		}
	})
	return devtest.E2BAPI{Machines: m}
}

// harborEnvironments returns the arguments that select each environment, and the variables of both.
func harborEnvironments(a devtest.E2BAPI) (map[string][]string, []string) {
	source, _ := filepath.Abs("../../deploy/python/src")
	return map[string][]string{"e2b": {"--env", "e2b"}, "native": {"--env", "skerry.harbor:SkerryEnvironment", "--environment-kwarg", "network=" + harnesstest.Network}},
		append(a.Variables(), "PYTHONPATH="+source, "PATH="+devtest.BinDir+":/usr/bin:/bin", "SKERRY_ENDPOINT="+a.D.Ready.Endpoint, "SKERRY_TOKEN="+a.Token)
}

func TestHarnessHarbor(t *testing.T) {
	site := harnesstest.NewSite(t)
	for _, c := range []struct{ name, uid, environment string }{{"root", "0", "e2b"}, {"user", "54378", "e2b"}, {"native", "0", "native"}} {
		t.Run(c.name, func(t *testing.T) {
			args, env := harborEnvironments(harnessDev(t, site, c.uid))
			tasks, rewards := site.Tasks(t)
			if c.environment == "native" { // an instance runs no CMD
				delete(rewards, "start-command")
				args["native"] = append(args["native"], "--exclude-task-name", "start-command")
			}
			harnesstest.Harbor(t, env, tasks, rewards, 1, args[c.environment]...)
		})
	}
}

// Sixteen trials share two chips, and build one image or template concurrently.
func TestHarnessLeasesChipsOnlyForTheVerifier(t *testing.T) {
	site := harnesstest.NewSite(t)
	for _, name := range []string{"native", "e2b"} {
		t.Run(name, func(t *testing.T) {
			const trials = 16
			a := harnessDev(t, site, "0")
			args, env := harborEnvironments(a)
			harnesstest.Harbor(t, env, site.Copy(t, "../../deploy/examples/kernel-task"), map[string]float64{"kernel-task": 1}, trials, args[name]...)
			leases := 0
			for page, more := "", true; more; more = page != "" {
				res := devtest.Succeed(t, a.Client().Executions.ListExecutions, &skerryv1.ListExecutionsRequest{Limit: 200, PageToken: page})
				for _, e := range res.Executions {
					if leases += len(e.Devices); len(e.Devices) > 0 && !strings.Contains(e.Command.String(), "test-stdout.txt") {
						t.Errorf("a chip was leased for %v", e.Command)
					}
				}
				page = res.NextPageToken
			}
			if leases != trials {
				t.Errorf("got %d leases, want %d", leases, trials)
			}
		})
	}
}

func TestHarnessAgentLeasesFromInside(t *testing.T) {
	const trials = 4
	site := harnesstest.NewSite(t)
	a := harnessDev(t, site, "0")
	args, env := harborEnvironments(a)
	harnesstest.Harbor(t, env, site.Copy(t, "../../deploy/examples/kernel-task"), map[string]float64{"kernel-task": 1}, trials,
		append(args["native"], "--environment-kwarg", "lease_npu=1")...)
	attempts := 0
	for _, e := range devtest.Succeed(t, a.Client().Executions.ListExecutions, &skerryv1.ListExecutionsRequest{Limit: 200, State: skerryv1.StateCompleted}).Executions {
		if strings.Join(e.Command.Argv, " ") == "skerry-lease python3 /app/try_kernel.py" {
			attempts += len(e.Devices)
		}
	}
	if attempts != trials {
		t.Errorf("%d agents tried their kernel on a chip, want %d", attempts, trials)
	}
}

func TestHarnessClassReturnsOnlyWholeResults(t *testing.T) {
	a := harnessDev(t, harnesstest.Site{}, "0")
	devtest.RequireOffline(t)
	_, env := harborEnvironments(a)
	harnesstest.Run(t, "testdata", env, "python", "test_harbor.py", a.Load("box:1", imagetest.Bash(t)), t.TempDir())
}

func TestHarnessClassMatchesHarborsTypes(t *testing.T) {
	harnesstest.Run(t, "../../deploy/python", nil, "mypy", "--config-file=", "--strict", "--follow-untyped-imports", "--follow-imports=silent", "--cache-dir", t.TempDir(), "src/skerry/harbor.py")
}

func TestHarnessInspect(t *testing.T) {
	site := harnesstest.NewSite(t)
	a, dir := harnessDev(t, site, "0"), site.Copy(t, "testdata/inspect")
	harnesstest.Run(t, dir, a.Variables(), "inspect", "eval", "product.py", "--display", "plain", "--log-format", "json")
	logs, _ := filepath.Glob(dir + "/logs/*_product_*.json")
	if len(logs) != 1 {
		t.Fatalf("the logs are %q", logs)
	}
	text, err := os.ReadFile(logs[0])
	if err != nil {
		t.Fatal(err)
	}
	log := devtest.Decoded[struct {
		Status  string
		Error   struct{ Message string }
		Results struct {
			Scores []struct {
				Metrics map[string]struct{ Value float64 }
			}
		}
	}](t, string(text))
	if log.Status != "success" || log.Results.Scores[0].Metrics["accuracy"].Value != 0.75 {
		t.Errorf("%+v", log)
	}
}
