package move

import (
	"log/slog"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"skerry.internal/cas"
	"skerry.internal/envmgr"
	"skerry.internal/proto/ids"
	"skerry.internal/runnerd/environments"
	"skerry.internal/runnerd/journal"
	"skerry.internal/runnerd/workspace"
)

// A workspace that is restored in place is offered and fenced concurrently.
func TestI11WorkspaceKeepsItsEnvironmentsWhileItIsFenced(t *testing.T) {
	ctx, dir, log := t.Context(), t.TempDir(), slog.New(slog.DiscardHandler)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	store, err := cas.Open(ctx, dir+"/cas", cas.Config{Logger: log})
	must(err)
	t.Cleanup(func() { _ = store.Close() })
	j, err := journal.Open(ctx, dir)
	must(err)
	t.Cleanup(func() { _ = j.Close() })
	spaces, err := workspace.NewManager(dir+"/ws", store, j, workspace.Config{MaxQueue: 8}, log, prometheus.NewRegistry())
	must(err)
	w, err := spaces.Get(ctx, ids.New(ids.Workspace, 1, time.Now()).String(), "ann", 1)
	must(err)
	records := environments.Records{Journal: j}
	must(records.Save(ctx, &envmgr.Environment{ID: ids.New(ids.Environment, 1, time.Now()).String(), Agent: "ann", Name: "science"}))
	m := Mover{Environments: envmgr.New(envmgr.Config{}, records, nil, nil, log)}
	t.Cleanup(m.Environments.Close)
	check := func(when string) {
		t.Helper()
		if envs, err := m.environments(ctx, w); err != nil || len(envs) != 1 {
			t.Errorf("%s: %v, %v", when, envs, err)
		}
	}

	check("before the fence")
	must(m.Environments.Retire(ctx, w.Agent, w.BranchName()))
	check("between its two steps")
	_, err = w.Fence(ctx, 2)
	must(err)
	check("after it")
}
