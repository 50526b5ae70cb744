package executions

import (
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

func TestI3RetryMatchesAfterDefaultsChange(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	ann, token := d.Agent("ann")
	runWithDefault := func(every string) *skerryv1.Execution {
		req := &skerryv1.SetAgentDefaultsRequest{Defaults: &skerryv1.AgentDefaults{CheckpointEvery: every}}
		if _, err := rpc.NewDefaultsServiceClient(d.Connection(token)).SetAgentDefaults(t.Context(), connect.NewRequest(req)); err != nil {
			t.Fatal(err)
		}
		return ann.Start(t, "true", &skerryv1.RunOptions{IdempotencyKey: "once"})
	}
	if first, retry := runWithDefault("1m"), runWithDefault("2m"); first.Id != retry.Id || retry.Command.CheckpointEveryS != 60 {
		t.Errorf("first %v, retry %v", first, retry)
	}
	child, _ := d.Fork(token, &skerryv1.ForkAgentRequest{Name: "child"})
	if got := child.Sh(t, "true").Command; got.CheckpointEveryS != 120 {
		t.Errorf("the fork ran %v", got)
	}
}
