package pools

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/promtest"
	"skerry.internal/internal/api/checkagent"
	"skerry.internal/internal/testkit/dashboardtest"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// overview is a cluster, and the fleet dashboard's view of it.
type overview struct {
	*devtest.PoolSite
	prometheus *promtest.Server
	queries    map[string][]dashboardtest.Query
	// meanwhile runs before each reading.
	meanwhile func()
}

// panel returns the rows of all its queries, sorted. A row is the values of its labels, and its number.
func (o *overview) panel(title string) string {
	var rows []string
	for _, q := range o.queries[title] {
		samples, err := o.prometheus.Query(q.Expr)
		if err != nil {
			o.T.Fatalf("%s: %v", title, err)
		}
		for _, s := range samples {
			var row []string
			if len(o.queries[title]) > 1 {
				row = append(row, q.LegendFormat)
			}
			for _, name := range slices.Sorted(maps.Keys(s.Labels)) {
				row = append(row, s.Labels[name])
			}
			rows = append(rows, strings.Join(append(row, fmt.Sprint(s.Value)), " "))
		}
	}
	slices.Sort(rows)
	return strings.Join(rows, ", ")
}

// shows waits until all the panels are right together.
func (o *overview) shows(when string, want map[string]string) {
	o.T.Helper()
	var wrong []string
	defer func() {
		if len(wrong) > 0 {
			o.T.Log(strings.Join(wrong, "\n"))
		}
	}()
	waittest.Until(o.T, "the overview "+when, func() bool {
		o.meanwhile()
		wrong = nil
		for title, rows := range want {
			if got := o.panel(title); got != rows || o.queries[title] == nil {
				wrong = append(wrong, fmt.Sprintf("%s: %q, want %q", title, got, rows))
			}
		}
		return len(wrong) == 0
	})
}

func (o *overview) permanent(name, config string) {
	joins := rpc.NewJoinServiceClient(o.Connection(o.Ready.Token))
	o.Join(name, devtest.Succeed(o.T, joins.CreateJoinToken, &skerryv1.CreateJoinTokenRequest{Role: "runner", Name: name}).Secret, config)
	o.Up(name)
}

// agent returns one that may use only these runners.
func (o *overview) agent(name string, runners ...string) devtest.Machines {
	return o.Machines(o.T, devtest.Succeed(o.T, o.CA.Tokens.CreateToken, &skerryv1.CreateTokenRequest{Role: "agent", Subject: name, Runners: runners, NetworkPolicies: []string{"fabric"}}).Secret)
}

// submit starts a command that does not end, and waits for its state.
func (o *overview) submit(m devtest.Machines, options *skerryv1.RunOptions, state string) string {
	options.Background = true
	id := m.Client().Start(o.T, "sleep 600", options).Id
	o.Eventually("a command is "+state, func() bool { return m.Client().Get(o.T, id).State == state })
	return id
}

// Each runner's first fake chip has a utilization of 0, and the others are busy.
//
//skerry:test exempt=restarted: it reads the coordinator's counters, and a restart can precede their scrape
func TestOverviewAnswersAnAdminsQuestions(t *testing.T) {
	t.Parallel()
	pool := &skerryv1.PoolSpec{Name: "npu", Slots: 1, MaxPilots: 1, MaxTimeoutS: 3600, Npus: 4}
	s := devtest.NewPoolSite(t, pool)
	report := &skerryv1.UpdatePoolRequest{Spec: pool}
	o := &overview{PoolSite: s, queries: dashboardtest.Queries(t, "../../deploy/grafana/skerry.json", "main"), meanwhile: func() { s.Update(report) }}
	o.permanent("r1", "slots: 4\nnpu: {drivers: [fake], fake: 3, metrics_agents: true}\n")
	o.permanent("r2", "slots: 1\nnpu: {drivers: [fake], fake: 2}\n")
	ann, bob, cy := o.agent("ann", "r1"), o.agent("bob", "r1"), o.agent("cy", "r2")
	di, ed := o.agent("di", "store", "npu-pilot-*"), o.agent("ed", "store", "npu-pilot-*")

	// This fault precedes the first scrape, so increase() would miss it. The task's own failures do not count.
	devtest.Succeed(t, s.CA.Executions.CancelExecution, &skerryv1.CancelExecutionRequest{ExecutionId: o.submit(ann, &skerryv1.RunOptions{}, "running")})
	ann.Client().Sh(t, "exit 1")
	devtest.Succeed(t, ann.Client().Executions.RunCommand, &skerryv1.RunCommandRequest{Program: "missing"})
	s.Cancel(ann.Client(), o.submit(ann, &skerryv1.RunOptions{}, "running"))
	check := o.agent(checkagent.NewName(), "r1")
	devtest.Succeed(t, s.CA.Executions.CancelExecution, &skerryv1.CancelExecutionRequest{ExecutionId: o.submit(check, &skerryv1.RunOptions{}, "running")})
	o.prometheus = promtest.Watch(t, s.Apart)
	o.prometheus.Await(`sum(skerry_runner_executions_total{state="cancelled"})`, 2) // without the check's
	o.prometheus.Await(`sum(skerry_runner_execution_faults_total)`, 1)

	o.submit(ann, &skerryv1.RunOptions{Npu: 3}, "running")
	o.submit(ann, &skerryv1.RunOptions{}, "queued")
	o.submit(bob, &skerryv1.RunOptions{Npu: 1}, "queued")
	devtest.Succeed(t, bob.API().StartInstance, &skerryv1.StartInstanceRequest{IdempotencyKey: "chip", WaitMs: devtest.Millis(0), Spec: &skerryv1.InstanceSpec{Npu: 1}})
	o.submit(cy, &skerryv1.RunOptions{Npu: 1}, "running")
	o.submit(cy, &skerryv1.RunOptions{Concurrent: new(true)}, "queued")
	o.submit(di, &skerryv1.RunOptions{Npu: 4}, "queued")
	pilot := s.Create("npu")
	report.Jobs = map[string]*skerryv1.PilotJob{pilot.Pilot.Name: {Id: "7", State: "PENDING", Reason: "Priority"}}
	start := &skerryv1.StartInstanceRequest{IdempotencyKey: "one", WaitMs: devtest.Millis(0)}
	o.meanwhile = func() {
		s.Update(report)
		devtest.Refuse(t, ed.API().StartInstance, start, problem.WaitingForPilot, "")
	}
	const onRunners = "command devices 1, command slot 1, command workspace 1, instance devices 1"
	o.shows("before the pilot starts", map[string]string{
		"Chips": "5", "Held": "4", "Free": "1", "Unavailable": "0", "Held but idle": "idle 2, unknown 0", "Runners not counted": "0",
		"Chips by holder":        "(set npu.metrics_agents) 1, ann 3",
		"Idle chips by holder":   "(set npu.metrics_agents) r2 1, ann r1 1",
		"Waiting":                "command 4, instance 2",
		"Waiting now, by reason": "command devices 1, command pool_queue 1, command slot 1, command workspace 1, instance devices 1, instance pool_queue 1",
		"Commands spoiled":       "1", "Instances spoiled": "0", "Spoiled by cause": "operator command 1", "Spoiled by runner": "command r1 1",
		"Errors/s by method and code": "0",
	})

	o.meanwhile = func() { s.Update(report) }
	s.Join(pilot.Pilot.Name, pilot.JoinToken, "slots: 1\nnpu: {drivers: [fake], fake: 4, metrics_agents: true}\n")
	s.Eventually("the instance on the pilot", func() bool { return devtest.CallErr(ed.API().StartInstance, start) == nil })
	ed.Adopt(devtest.Succeed(t, ed.API().StartInstance, start).Instance.Id).AwaitState("running", "")
	o.shows("with the pilot", map[string]string{
		"Chips": "9", "Held": "8", "Free": "1", "Held but idle": "idle 3, unknown 0", "Runners not counted": "0",
		"Chips by holder":        "(set npu.metrics_agents) 1, ann 3, di 4",
		"Idle chips by holder":   "(set npu.metrics_agents) r2 1, ann r1 1, di npu/1 1",
		"Waiting now, by reason": onRunners,
	})
	full := o.submit(ed, &skerryv1.RunOptions{Npu: 4}, "queued")
	o.shows("of a full pool", map[string]string{"Waiting now, by reason": strings.Replace(onRunners, "command slot", "command pool_full 1, command slot", 1)})
	s.Cancel(ed.Client(), full)

	s.Nodes[pilot.Pilot.Name].Kill()
	s.EndPilot(pilot.Pilot.Name, "NODE_FAIL", true)
	s.Nodes["r2"].Kill()
	o.shows("after two nodes have failed", map[string]string{
		"Chips": "3", "Held": "3", "Free": "0", "Chips by holder": "ann 3", "Runners not counted": "1",
		"Commands spoiled": "2", "Instances spoiled": "1",
		"Spoiled by cause":  "operator command 1, runner_lost command 1, runner_lost instance 1",
		"Spoiled by runner": "command (pools) 1, command r1 1, instance npu 1",
	})
	if out, err := s.Operate("exec", "list", "--everybody", "--state", "unknown"); err != nil || strings.Count(out, " di ") != 1 {
		t.Errorf("the pilot's lost command: %v\n%s", err, out)
	}
}

//skerry:test exempt=restarted: it reads the coordinator's counters, and a restart can precede their scrape
func TestOverviewOfAGangAndABrokenPool(t *testing.T) {
	t.Parallel()
	const config = "network: {policies: {fabric: {host: true, interface: lo}}}\nnpu: {drivers: [fake], fake: 1}\n"
	s := devtest.NewPoolSite(t, devtest.CPUPool())
	report := &skerryv1.UpdatePoolRequest{Spec: devtest.CPUPool()}
	o := &overview{PoolSite: s, queries: dashboardtest.Queries(t, "../../deploy/grafana/skerry.json", "main"), meanwhile: func() { s.Update(report) }}
	o.prometheus = promtest.Watch(t, s.Apart)
	o.permanent("r1", config)
	o.permanent("r2", config)
	ann, bob := o.agent("ann", "r1", "r2"), o.agent("bob", "r2")
	holder := o.submit(bob, &skerryv1.RunOptions{Npu: 1}, "running")
	gang := o.submit(ann, &skerryv1.RunOptions{Runner: "r1", Nodes: 2, Npu: 1, Network: "fabric"}, "queued")
	s.Eventually("the gang waits for devices", func() bool {
		return strings.Contains(ann.Client().Get(t, gang).WaitingFor, "devices")
	})
	o.submit(o.agent("cy", "store", "cpu-pilot-*"), &skerryv1.RunOptions{}, "queued")
	o.shows("before a job", map[string]string{"Waiting now, by reason": "command gang 1, command pilot 1"})

	report.Problem = &skerryv1.PoolProblem{Reason: "SUBMIT_FAILED", Message: "invalid partition"}
	s.Cancel(bob.Client(), holder)
	o.shows("of a pool that cannot grow", map[string]string{"Waiting now, by reason": "command pool_problem 1", "Held": "2"})

	devtest.Succeed(t, s.CA.Executions.CancelExecution, &skerryv1.CancelExecutionRequest{ExecutionId: gang})
	o.shows("of a gang that an admin has cancelled", map[string]string{"Spoiled by runner": "command r1 1", "Free": "2"})
	if out, err := s.Operate("exec", "list", "--everybody", "--state", "cancelled"); err != nil || strings.Count(out, " ann ") != 1 {
		t.Errorf("the gang is not listed once: %v\n%s", err, out)
	}
}
