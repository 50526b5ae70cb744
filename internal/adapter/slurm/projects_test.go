package slurm

import (
	"context"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

func TestInvalidProjects(t *testing.T) {
	for _, value := range []string{"[]", `[""]`, `["a b"]`, `["bio*"]`} {
		if _, err := load(t, "pools: {a: {time_limit: 1h, projects: "+value+"}}"); err == nil || !strings.Contains(err.Error(), "pools.a.projects") {
			t.Errorf("%s: %v", value, err)
		}
	}
}

func TestWarningOfOpenPools(t *testing.T) {
	for _, c := range []struct{ a, b, want string }{
		{"account: bio", "account: bio", ""},
		{"account: bio", "account: phys", "pool=a pool=b"},
		{"account: bio, projects: [bio]", "max: 1", "pool=b"},
		{"account: bio, projects: [bio]", `account: phys, projects: ["*"]`, ""},
	} {
		cfg, err := load(t, "pools: {a: {time_limit: 1h, "+c.a+"}, b: {time_limit: 1h, "+c.b+"}}")
		if err != nil {
			t.Fatal(err)
		}
		var log strings.Builder
		New(cfg, nil, nil, slog.New(slog.NewTextHandler(&log, nil))).warnOfOpenPools()
		if got := strings.Join(regexp.MustCompile(`pool=\w+`).FindAllString(log.String(), -1), " "); got != c.want {
			t.Errorf("%+v: %s", c, &log)
		}
	}
}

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
	cfg, err := load(t, "pools: {a: {time_limit: 1h, projects: [bio]}}")
	if err != nil {
		t.Fatal(err)
	}
	api := &echoingPools{}
	m := New(cfg, api, nil, slog.New(slog.DiscardHandler)).newManager("a")
	if err := m.report(t.Context(), nil, nil); problem.Of(err).GetReason() != problem.UpgradePending || api.stored != nil {
		t.Errorf("an older coordinator got %v: %v", api.stored, err)
	}
	api.enforces = true
	if err := m.report(t.Context(), nil, nil); err != nil || !slices.Equal(api.stored.GetProjects(), []string{"bio"}) {
		t.Errorf("a current coordinator got %v: %v", api.stored, err)
	}
}
