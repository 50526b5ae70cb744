package execution

import (
	"testing"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/journal"
)

// A deletion can erase an execution before the coordinator has read its end.
func TestTheEndOfAnErasedExecutionIsReported(t *testing.T) {
	erased := &skerryv1.Execution{Id: "ex_1", State: skerryv1.StateUnknown}
	ends := executionEnds([]journal.End{{Seq: 7, Record: erased}})
	if len(ends) != 1 || ends[0].Seq != 7 || ends[0].Agent != "" {
		t.Errorf("got %v", ends)
	}
}
