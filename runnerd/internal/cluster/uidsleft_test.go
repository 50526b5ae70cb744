package cluster

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestTheNewestAgentTellsHowManyUIDsAreLeft(t *testing.T) {
	left := newUIDsLeft()
	left.observe(&skerryv1.AssignUIDResponse{LocalEnd: 100})
	if n := testutil.CollectAndCount(left.gauge); n != 0 {
		t.Fatalf("a response without a UID gave %d samples", n)
	}
	for _, step := range []struct{ uid, want uint32 }{{150, 50}, {199, 50}, {100, 0}, {0, 0}} {
		left.observe(&skerryv1.AssignUIDResponse{Uid: step.uid, LocalEnd: 100})
		if got := testutil.ToFloat64(left.gauge); got != float64(step.want) {
			t.Errorf("after %d: got %v, want %d", step.uid, got, step.want)
		}
	}
}
