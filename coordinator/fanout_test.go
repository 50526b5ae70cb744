package coordinator

import (
	"context"
	"maps"
	"slices"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/base/pause"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

func TestListsNameARunnerThatIsDown(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		k.runner("r1").AddExecution("boss", time.Now())
		stop := k.run(newNamed("r2"))
		ann, boss := k.as(k.token("agent", "ann")), k.as(k.token("admin", "boss"))
		for _, runner := range []string{"r1", "r2"} {
			must[skerryv1.RunShellResponse](t)(ann.executions.RunShell(t.Context(), shellOn(runner, "")))
		}
		npu := func(agent string) rpc.NPUServiceClient {
			return rpc.NewNPUServiceClient(bearer{k.h2, k.token("agent", agent)}, k.url)
		}
		check := func(what string, got, want int, missing []string, wantMissing ...string) {
			t.Helper()
			if got != want || !slices.Equal(missing, wantMissing) {
				t.Errorf("%s: %d items without %q, want %d without %q", what, got, missing, want, wantMissing)
			}
		}
		jobs := must[skerryv1.ListJobsResponse](t)(npu("ann").ListJobs(t.Context(), connect.NewRequest(&skerryv1.ListJobsRequest{})))
		check("jobs of both runners", len(jobs.GetJobs()), 2, jobs.GetUnreachableRunners())
		stop()
		waittest.Until(k.t, "r2 gone", func() bool { return k.links.Get("r2") == nil })

		listed := must[skerryv1.ListExecutionsResponse](t)
		all := listed(boss.executions.ListExecutions(t.Context(), connect.NewRequest(&skerryv1.ListExecutionsRequest{Everybody: true})))
		check("everybody", len(all.GetExecutions()), 1, all.GetUnreachableRunners(), "r2")
		own := listed(ann.executions.ListExecutions(t.Context(), connect.NewRequest(&skerryv1.ListExecutionsRequest{AllowPartial: true})))
		check("own", len(own.GetExecutions()), 1, own.GetUnreachableRunners(), "r2")
		jobs = must[skerryv1.ListJobsResponse](t)(npu("ann").ListJobs(t.Context(), connect.NewRequest(&skerryv1.ListJobsRequest{})))
		check("jobs", len(jobs.GetJobs()), 1, jobs.GetUnreachableRunners(), "r2")
		devices := must[skerryv1.ListDevicesResponse](t)(npu("newcomer").ListDevices(t.Context(), connect.NewRequest(&skerryv1.ListDevicesRequest{})))
		check("devices", len(devices.GetDevices()), 0, devices.GetUnreachableRunners(), "r2")
		_, err := boss.executions.ListExecutions(t.Context(), connect.NewRequest(&skerryv1.ListExecutionsRequest{Everybody: true, Runner: "r2"}))
		if problem.Of(err).GetReason() != problem.RunnerUnreachable {
			t.Errorf("naming the runner that is down: %v", err)
		}
	})
}

// The last release's runner returns an empty list of all agents' ended executions.
func TestListOfEndedExecutionsNamesAnOldRunner(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		k.runner("r1")
		old := newNamed("old")
		old.APILevel = 6
		k.run(old)
		boss := k.as(k.token("admin", "boss"))
		list := func(state, runner string) (*connect.Response[skerryv1.ListExecutionsResponse], error) {
			return boss.executions.ListExecutions(t.Context(), connect.NewRequest(&skerryv1.ListExecutionsRequest{Everybody: true, State: state, Runner: runner}))
		}
		for state, want := range map[string][]string{"failed": {"old"}, "completed": {"old"}, "cancelled": {"old"}, "unknown": {"old"}, "running": nil, "": nil} {
			if got := must[skerryv1.ListExecutionsResponse](t)(list(state, "")).GetUnreachableRunners(); !slices.Equal(got, want) {
				t.Errorf("state %q: the list lacks %q, want %q", state, got, want)
			}
		}
		if _, err := list("failed", "old"); problem.Of(err).GetReason() != problem.Unsupported {
			t.Errorf("naming the old runner: %v", err)
		}
	})
}

func TestListOfInstancesKeepsARunnerThatMeasuresSlowly(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		ann, boss := k.instancesAs(k.token("agent", "ann")), k.instancesAs(k.token("admin", "boss"))
		for name, takes := range map[string]time.Duration{"quick": 0, "busy": 5 * time.Second, "stuck": time.Hour} {
			r := instanceRunner(name, 1)
			r.OnMeasure = func(ctx context.Context) *skerryv1.InstanceUsage {
				pause.For(ctx, takes)
				return &skerryv1.InstanceUsage{MemoryBytes: 7}
			}
			k.run(r)
			ann.start(&startRequest{Runner: name})
		}
		for what, page := range map[string]*skerryv1.ListInstancesResponse{
			"own":       ann.list(&skerryv1.ListInstancesRequest{Usage: true}),
			"everybody": boss.list(&skerryv1.ListInstancesRequest{Usage: true, Everybody: true}),
			"one agent": boss.list(&skerryv1.ListInstancesRequest{Usage: true, Everybody: true, Agent: "ann"}),
		} {
			memory := map[string]uint64{}
			for _, i := range page.GetInstances() {
				memory[i.GetRunner()] = i.GetUsage().GetMemoryBytes()
			}
			if !maps.Equal(memory, map[string]uint64{"quick": 7, "busy": 7, "stuck": 0}) || len(page.GetUnreachableRunners()) > 0 {
				t.Errorf("%s: memory %v, unreachable %q", what, memory, page.GetUnreachableRunners())
			}
		}
	})
}
