package admin

import (
	"regexp"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/api/checkagent"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

var overviewSeries = regexp.MustCompile(`(?m)^skerry_(\w+_waiting|\w+_spoiled_total|runner_execution(s|_faults)_total)\{.* [1-9]\d*$`)

// e2e/pools checks the same metrics with the dashboard's queries.
//
//skerry:test exempt=restarted: it reads the counters of the daemon's process
func TestMetricsOfWaitsAndFaults(t *testing.T) {
	t.Parallel()
	m := devtest.NewMachines(t, "slots: 4\ninstances: {max: 1}\nnpu: {drivers: [fake], fake: 1}\n")
	d := m.D
	submit := func(agent string, o *skerryv1.RunOptions, state string) string {
		c, _ := d.Agent(agent)
		o.Background = true
		id := c.Start(t, "sleep 600", o).Id
		d.Eventually(agent+"'s command is "+state, func() bool { return c.Get(t, id).State == state })
		return id
	}
	for _, agent := range []string{"ann", checkagent.NewName()} {
		devtest.Succeed(t, d.Admin().Executions.CancelExecution, &skerryv1.CancelExecutionRequest{ExecutionId: submit(agent, &skerryv1.RunOptions{}, "running")})
	}
	cpus := devtest.Succeed(t, d.Admin().Runners.ListRunners, &skerryv1.ListRunnersRequest{}).Runners[0].Capacity.GetCpus()
	submit("ann", &skerryv1.RunOptions{Npu: 1, Cpus: cpus}, "running")
	submit("ann", &skerryv1.RunOptions{}, "queued")
	submit("bob", &skerryv1.RunOptions{Npu: 1}, "queued")
	submit("cy", &skerryv1.RunOptions{Cpus: cpus}, "queued")
	m.Start(&skerryv1.InstanceSpec{})

	const want = `skerry_coordinator_spoiled_total{cause="operator",kind="command",runner="local"} 1
skerry_coordinator_waiting{kind="instance",reason="runners_full"} 1
skerry_runner_execution_faults_total{verdict="cancelled"} 1
skerry_runner_executions_total{state="cancelled",verdict="cancelled"} 1
skerry_runner_waiting{kind="command",reason="cpu_or_memory"} 1
skerry_runner_waiting{kind="command",reason="devices"} 1
skerry_runner_waiting{kind="command",reason="workspace"} 1`
	var got string
	defer func() {
		if got != want {
			t.Logf("got:\n%s", got)
		}
	}()
	started := regexp.MustCompile(`,started="[^"]+"`)
	d.Eventually("the metrics", func() bool {
		devtest.Refuse(t, m.API().StartInstance, &skerryv1.StartInstanceRequest{IdempotencyKey: "second", WaitMs: devtest.Millis(0)}, problem.LimitExceeded, "")
		got = started.ReplaceAllString(strings.Join(overviewSeries.FindAllString(d.Metrics(), -1), "\n"), "")
		return got == want
	})
}
