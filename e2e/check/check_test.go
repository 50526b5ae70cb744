package check

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

type result struct{ Check, Status, Detail, Remedy string }

// run is one skerry check.
type run struct {
	t              *testing.T
	d              *devtest.Dev
	cmd            *exec.Cmd
	home, redacted string
	out            bytes.Buffer
	report         struct {
		Seconds float64
		Cleanup result
		Targets []struct{ Results []result }
	}
}

func start(t *testing.T, d *devtest.Dev, args ...string) *run {
	t.Helper()
	r := &run{t: t, d: d, home: t.TempDir(), redacted: t.TempDir() + "/report.json"}
	r.cmd = exec.CommandContext(t.Context(), filepath.Join(devtest.BinDir, "skerry"), append([]string{"check", "--json", "--report", r.redacted}, args...)...)
	r.cmd.Env = []string{"HOME=" + r.home, "SKERRY_ENDPOINT=" + d.Ready.Endpoint, "SKERRY_TOKEN=" + d.Ready.Token}
	r.cmd.Stdout, r.cmd.Stderr = &r.out, &r.out
	if err := r.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	return r
}

// ends also checks that nothing is left.
func (r *run) ends(code int) *run {
	r.t.Helper()
	_ = r.cmd.Wait()
	if err := json.Unmarshal(r.out.Bytes(), &r.report); err != nil || r.cmd.ProcessState.ExitCode() != code || r.report.Cleanup.Status != "passed" || len(r.report.Targets) != 1 {
		r.t.Fatalf("%v, want %d, one target and a cleanup:\n%s", r.cmd.ProcessState, code, &r.out)
	}
	r.t.Logf("the check took %v s", r.report.Seconds)
	for _, list := range [][]string{{"agent", "list"}, {"deletion", "list"}, {"workspace", "list", "--all"}} {
		cmd := exec.Command(r.cmd.Path, list...)
		cmd.Env = r.cmd.Env
		if out, err := cmd.CombinedOutput(); err != nil || strings.Contains(string(out), "check-") {
			r.t.Errorf("%v afterwards: %v\n%s", list, err, out)
		}
	}
	if left, _ := filepath.Glob(r.home + "/skerry-*"); len(left) > 0 || len(r.work()) > 0 {
		r.t.Errorf("left: %v, %v", left, r.work())
	}
	return r
}

func (r *run) work() []*skerryv1.Execution {
	return devtest.Succeed(r.t, r.d.Admin().Executions.ListExecutions, &skerryv1.ListExecutionsRequest{Everybody: true}).Executions
}

// has expects some checks to have a status, and a text in their details.
func (r *run) has(status, checks, text string) *run {
	r.t.Helper()
	results := map[string]result{}
	for _, got := range r.report.Targets[0].Results {
		if results[got.Check] = got; status == "failed" && got.Status == status {
			r.t.Logf("%+v", got)
		}
	}
	for name := range strings.FieldsSeq(checks) {
		if got := results[name]; got.Status != status || !strings.Contains(got.Detail, text) || (got.Remedy == "") != (status == "passed") {
			r.t.Errorf("%s: got %+v, want %s with %q", name, got, status, text)
		}
	}
	return r
}

const afterCommand = "isolation network limits environment transfer instance bind devices gang"

//skerry:test quick
func TestCheckOfARunner(t *testing.T) {
	t.Parallel()
	a := devtest.NewApartWith(t, "", "environments: {enabled: false}\nnpu: {drivers: []}\n", "node17")
	r := start(t, a.Dev).ends(0).has("passed", "command doctor isolation network limits transfer instance", "").has("skipped", "environment devices gang", "")
	if text, err := os.ReadFile(r.redacted); err != nil || strings.Contains(string(text), "node17") || !strings.Contains(string(text), "a command on [hidden]") {
		t.Errorf("the report: %v\n%s", err, text)
	}
	a.Refuses("neither a pool nor", "check", "node18")
	_, token := a.Agent("ann")
	a.Refuses("use an admin token", "check", "--token", token)

	devtest.Succeed(t, rpc.NewRunnerServiceClient(a.Machines(t, a.Ready.Token).HTTP()).CordonRunner, &skerryv1.CordonRunnerRequest{Runner: "node17"})
	a.Refuses("0 passed, 0 failed, 11 not run", "check")
}

//skerry:test exempt=restarted: it plays the provisioner, but does not repeat its report for a new leader
func TestCheckWithoutAPilotPassesNothing(t *testing.T) {
	t.Parallel()
	s := devtest.NewPoolSite(t, devtest.CPUPool())
	jobs := map[string]*skerryv1.PilotJob{s.Create("cpu").Pilot.Name: {Id: "7", State: "PENDING", Reason: "Priority"}}
	s.Update(&skerryv1.UpdatePoolRequest{Spec: devtest.CPUPool(), Jobs: jobs})
	start(t, s.Dev, "--wait", "1s").ends(2).has("not run", "command", "waits for a pilot").has("not run", "doctor "+afterCommand, "")
	s.AwaitDemand("cpu", 0, 0)

	r := start(t, s.Dev)
	s.AwaitDemand("cpu", 1, 1)
	r.cmd.Process.Signal(os.Interrupt)
	r.ends(2).has("not run", "command doctor "+afterCommand, "interrupted")
	s.AwaitDemand("cpu", 0, 0)

	s.Update(&skerryv1.UpdatePoolRequest{Spec: devtest.CPUPool(), Problem: &skerryv1.PoolProblem{Reason: "INVALID_PARTITION"}})
	start(t, s.Dev, "--wait", "1s").ends(1).has("failed", "command", "INVALID_PARTITION")
}
