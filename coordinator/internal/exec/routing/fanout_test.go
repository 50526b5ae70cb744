package routing

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"

	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

func TestFanOutLeavesOutAHungRunner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		asked := []*raftlogv1.Workspace{{Runner: "hung"}, {Runner: "up"}}
		pages, missing, err := FanOut(t.Context(), asked, true, func(ctx context.Context, ws *raftlogv1.Workspace) (string, error) {
			if ws.GetRunner() == "hung" {
				<-ctx.Done()
			}
			return ws.GetRunner(), ctx.Err()
		})
		if err != nil || !slices.Equal(pages, []string{"up"}) || !slices.Equal(missing, []string{"hung"}) {
			t.Errorf("pages %q, missing %q, %v", pages, missing, err)
		}
	})
}
