package provision

import (
	"context"
	"log/slog"
	"slices"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/internal/format/batch"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// echoingPools stores whatever it gets, as a coordinator does with fields that it does not know.
type echoingPools struct {
	skerryv1connect.PoolServiceClient
	enforces bool
	stored   *skerryv1.PoolSpec
}

func (e *echoingPools) ListPools(context.Context, *connect.Request[skerryv1.ListPoolsRequest]) (*connect.Response[skerryv1.ListPoolsResponse], error) {
	return connect.NewResponse(&skerryv1.ListPoolsResponse{EnforcesProjects: e.enforces}), nil
}

func (e *echoingPools) UpdatePool(_ context.Context, req *connect.Request[skerryv1.UpdatePoolRequest]) (*connect.Response[skerryv1.UpdatePoolResponse], error) {
	e.stored = req.Msg.Spec
	return connect.NewResponse(&skerryv1.UpdatePoolResponse{Pool: &skerryv1.Pool{Spec: e.stored}}), nil
}

func TestOlderCoordinatorGetsNoRestrictedPool(t *testing.T) {
	pool := Pool{Name: "a", Spec: func() *skerryv1.PoolSpec { return &skerryv1.PoolSpec{Name: "a", Projects: []string{"bio"}} }}
	api := &echoingPools{}
	m := New(Config{}, api, nil, slog.New(slog.DiscardHandler)).newManager(pool)
	if err := m.report(t.Context(), nil, nil); problem.Of(err).GetReason() != problem.UpgradePending || api.stored != nil {
		t.Errorf("an older coordinator got %v: %v", api.stored, err)
	}
	api.enforces = true
	if err := m.report(t.Context(), nil, nil); err != nil || !slices.Equal(api.stored.GetProjects(), []string{"bio"}) {
		t.Errorf("a current coordinator got %v: %v", api.stored, err)
	}
}

// changedSite has a new configuration for every job.
type changedSite struct{ Site }

func (changedSite) Outdated(string, []string) bool       { return true }
func (changedSite) Cancel(context.Context, string) error { return nil }

func (e *echoingPools) EndPilot(context.Context, *connect.Request[skerryv1.EndPilotRequest]) (*connect.Response[skerryv1.EndPilotResponse], error) {
	return connect.NewResponse(&skerryv1.EndPilotResponse{}), nil
}

func TestANewConfigurationReplacesOnlyJobsThatWait(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	m := &manager{parent: New(Config{}, &echoingPools{}, changedSite{}, log), log: log, pool: &skerryv1.Pool{Pilots: []*skerryv1.Pilot{{Name: "p", State: skerryv1.PilotPending}}}}
	for job, want := range map[Job]bool{{Phase: Queued}: true, {Phase: Running}: false, {Phase: Running, Obstacle: &batch.Error{Message: "no such image"}}: true} {
		if got, err := m.endOutdated(t.Context(), map[string]Job{"p": job}); got != want || err != nil {
			t.Errorf("%+v is replaced: %t, %v", job, got, err)
		}
	}
}
