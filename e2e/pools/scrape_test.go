package pools

import (
	"fmt"
	"syscall"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/promtest"
	"skerry.internal/internal/testkit/waittest"
)

// gained is increase() without its extrapolation: the sum of the steps between samples.
func gained(t *testing.T, p *promtest.Server, selector string, want float64) {
	t.Helper()
	p.Await(fmt.Sprintf("sum(%[1]s - min_over_time(%[1]s[1h]))", selector), want)
	p.Await(fmt.Sprintf("sum(increase(%s[1h])) >= bool %v", selector, want), 1)
}

//skerry:test exempt=restarted: it counts the resets of the daemons' counters
func TestPrometheusDiscoversRunnersAndPilots(t *testing.T) {
	t.Parallel()
	s := devtest.NewPoolSite(t, devtest.CPUPool())
	c, _ := s.Agent("ada")
	p := promtest.Watch(t, s.Apart)
	const completed = `skerry_runner_executions_total{cluster="main",job="skerry-runner",pool="cpu",state="completed"}`
	work := func(pilot string, commands int) {
		for range commands {
			c.Sh(t, "true")
		}
		s.Retire(pilot)
	}

	// It ends before Prometheus has loaded its first list of targets, which takes 5 s.
	work(s.Pilot("cpu", ""), 2)
	gained(t, p, completed, 2)
	p.Await(`count(up{cluster="main",job=~"skerry-.*"} == 1)`, 3)
	p.Await(`count(skerry_runner_attached)`, 1)
	p.Await(`skerry_raft_leader{job="skerry-coordinator"}`, 1)

	second := s.Pilot("cpu", "npu: {drivers: [fake], fake: 4}\n")
	p.Await(fmt.Sprintf(`skerry_runner_pilot_info{instance="cpu/1",pilot=%q}`, second), 1)
	p.Await(`sum(skerry_npu_devices{pool="cpu"})`, 4)

	// A runner that hangs delays no other.
	waittest.Freeze(t, s.Nodes["store"].Cmd.Process.Pid)
	p.Await(`up{instance="store"}`, 0)
	p.Await(`count(up{instance="cpu/1"} == 1 and timestamp(up{instance="cpu/1"}) > scalar(timestamp(up{instance="store"})))`, 1)
	signal(t, s.Nodes["store"], syscall.SIGCONT)
	p.Await(`up{instance="store"}`, 1)

	c.Sh(t, "true")
	gained(t, p, completed, 3)

	// A new leader does not count that command again.
	s.Head.Kill()
	s.Head.Start()
	s.Up("store")
	s.Up(second)
	c.Sh(t, "true")
	p.Await("sum("+completed+")", 1) // only a sample below 3 shows the reset
	work(second, 4)
	p.Await(`absent(skerry_npu_devices{pool="cpu"})`, 1)
	p.Await("sum("+completed+")", 5)
	p.Await("resets("+completed+"[1h])", 1)
	p.Await(`count(up{job="skerry-runner"})`, 2)
	p.Await(`absent(changes(process_start_time_seconds{job="skerry-runner"}[1h]) > 0)`, 1)
	p.Await(`count(up == 1)`, 3)
	p.Await(`absent(ALERTS{alertname=~"SkerryRunnerDown|SkerryTargetDown"})`, 1)

	s.Nodes["store"].Kill()
	p.Await(`ALERTS{alertname="SkerryRunnerDown",cluster="main"}`, 1)
	p.Await(`ALERTS{alertname="SkerryTargetDown",instance="store"}`, 1)
}

func signal(t *testing.T, p *devtest.Process, s syscall.Signal) {
	t.Helper()
	if err := p.Cmd.Process.Signal(s); err != nil {
		t.Fatal(err)
	}
}
