package execution

import (
	"testing"
	"time"
)

func TestCompletionsAreBatchedLongerOnlyWhileTheyAreFrequent(t *testing.T) {
	delay := endsDelay
	for i, step := range []struct {
		batched int
		millis  time.Duration
	}{{1, 20}, {2, 40}, {9, 80}, {9, 160}, {9, 160}, {1, 20}, {0, 20}} {
		if delay = nextEndsDelay(delay, step.batched); delay != step.millis*time.Millisecond {
			t.Fatalf("step %d: %v", i, delay)
		}
	}
}
