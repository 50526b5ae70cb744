package coordinator

import (
	"context"
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"testing"

	"skerry.internal/coordinator/coordinatortest"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/proto/link"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// runWithoutReports connects a runner whose WatchWorkspaces never sends a message.
func (k *cluster) runWithoutReports(r *coordinatortest.Runner) {
	name := r.Info.GetName()
	token := k.token(skerryv1.RoleRunner, name)
	ctx, cancel := context.WithCancel(context.Background())
	calls := http.NewServeMux()
	calls.Handle("/", r.Handler(ctx))
	calls.HandleFunc(skerryv1connect.RunnerControlServiceWatchWorkspacesProcedure, func(http.ResponseWriter, *http.Request) { <-ctx.Done() })
	cfg := link.RunConfig{Endpoints: []string{k.url}, Name: name, Dial: r.Dial, Token: func() (string, error) { return token, nil }}
	var running sync.WaitGroup
	running.Go(func() {
		if err := link.Run(ctx, cfg, calls, slog.New(slog.DiscardHandler)); err != nil {
			k.t.Errorf("runner %s: %v", name, err)
		}
	})
	k.t.Cleanup(running.Wait)
	k.t.Cleanup(cancel)
	waittest.Until(k.t, "runner "+name+" up", func() bool { return k.links.Get(name) != nil })
}

func TestPlacementKnowsARunnerAsSoonAsItIsUp(t *testing.T) {
	type report = skerryv1.WatchWorkspacesResponse
	for name, c := range map[string]struct {
		a, b    *report
		options string
	}{
		"chips":    {&report{}, &report{Devices: []*skerryv1.DeviceCount{{Kind: skerryv1.DeviceNPU, Count: 1, Free: 1}}}, `{"npu":1}`},
		"volumes":  {&report{}, &report{Volumes: []*skerryv1.Volume{{Name: "data", Projects: []string{"default"}}}}, `{"volumes":["data"]}`},
		"capacity": {&report{Capacity: &skerryv1.Capacity{MaxCpus: 4}}, &report{Capacity: &skerryv1.Capacity{MaxCpus: 8}}, `{"cpus":6}`},
		"health":   {&report{LaunchProblem: "no free space"}, &report{}, `{}`},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				k := start(t)
				for runner, inventory := range map[string]*report{"a": c.a, "b": c.b} {
					inventory.Inventory = true
					r := newNamed(runner)
					r.Report(inventory)
					k.runWithoutReports(r)
				}
				_, text := k.post("/skerry.v1.ExecutionService/RunShell", k.token("agent", "ann"), `{"command":"true","options":`+c.options+`}`)
				if got := k.state.Read().Agent("ann").GetDefaultRunner(); got != "b" {
					t.Errorf("placed on %q, want b: %s", got, text)
				}
			})
		})
	}
}

func TestRunnerThatAttachesWithAProblemHasAnEvent(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k, r := start(t), newNamed("full")
		r.Report(&skerryv1.WatchWorkspacesResponse{Inventory: true, LaunchProblem: "no free space"})
		k.run(r)
		waittest.Until(t, "the event is recorded", func() bool {
			return slices.ContainsFunc(k.events.Of("full"), func(e *skerryv1.RunnerEvent) bool { return e.GetKind() == "launch_failing" })
		})
	})
}
