package executions

import (
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Lists and placement go by what runs now, also while nothing is committed.
//
//skerry:test exempt=away: it lists the runners, and expects the load on the only one
func TestLoadIsThatOfNow(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	load := func() uint32 {
		res, err := d.Admin().Runners.ListRunners(t.Context(), connect.NewRequest(&skerryv1.ListRunnersRequest{}))
		if err != nil || len(res.Msg.Runners) != 1 {
			t.Fatalf("runners: %v, %v", res, err)
		}
		return res.Msg.Runners[0].Running + res.Msg.Runners[0].Queued
	}
	c, _ := d.Agent("busy")
	e := c.Start(t, "sleep 300", nil)
	d.Eventually("the execution is counted", func() bool { return load() == 1 })
	d.Cancel(c, e.Id)
	d.Eventually("nothing is counted", func() bool { return load() == 0 })
}
