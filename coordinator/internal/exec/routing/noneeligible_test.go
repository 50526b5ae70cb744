package routing

import (
	"strings"
	"testing"

	"skerry.internal/coordinator/internal/fleet/fit"
	"skerry.internal/proto/problem"
)

func TestNoRunnerNamesTheScopeButRevealsNoRunnerOutsideIt(t *testing.T) {
	hidden := NoneEligible([]fit.Rejection{{Reason: fit.OutOfScope}})
	if remedy := problem.Of(hidden).GetRemedy(); !strings.Contains(remedy, "runner scope") {
		t.Errorf("the remedy is %q", remedy)
	}
	if none := NoneEligible(nil); hidden.Error() != none.Error() {
		t.Errorf("with a hidden runner: %v; without any: %v", hidden, none)
	}
}
