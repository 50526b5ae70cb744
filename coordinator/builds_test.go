package coordinator

import (
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

func (k *cluster) buildsAs(token string) rpc.BuildServiceClient {
	return rpc.NewBuildServiceClient(bearer{k.h2, token}, k.url)
}

func TestBuildRecordsSkipOlderRunners(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		old := instanceRunner("a", 1)
		old.APILevel = 4
		k.run(old)
		api := k.buildsAs(k.token("agent", "ann"))
		if _, err := api.CreateBuild(t.Context(), connect.NewRequest(&skerryv1.CreateBuildRequest{})); problem.Of(err).GetReason() != problem.Unsupported {
			t.Fatalf("with only an older runner: %v", err)
		}
		k.run(instanceRunner("b", 1))
		k.run(instanceRunner("c", 1))
		for named, want := range map[string]string{"": "b", "a": "b", "c": "c"} {
			res := must[skerryv1.CreateBuildResponse](t)(api.CreateBuild(t.Context(), connect.NewRequest(&skerryv1.CreateBuildRequest{Runner: named})))
			if got := res.GetBuild().GetRunner(); got != want {
				t.Errorf("a build on %q is kept by %s, want %s", named, got, want)
			}
		}
		req := &skerryv1.ListBuildsRequest{Limit: 2}
		for _, want := range []int{2, 1} {
			res := must[skerryv1.ListBuildsResponse](t)(api.ListBuilds(t.Context(), connect.NewRequest(req)))
			if len(res.GetBuilds()) != want {
				t.Errorf("got %v, want %d builds", res, want)
			}
			req.PageToken = res.GetNextPageToken()
		}
	})
}
