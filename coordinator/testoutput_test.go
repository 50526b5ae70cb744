package coordinator

import (
	"io"
	"sync"
	"testing"
)

// testOutput discards what is written after its test. Raft's shutdown does not wait for all goroutines that log.
type testOutput struct {
	mu sync.Mutex
	w  io.Writer
}

func outputOf(t testing.TB) io.Writer {
	o := &testOutput{w: t.Output()}
	t.Cleanup(func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.w = io.Discard
	})
	return o
}

func (o *testOutput) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.w.Write(p)
}
