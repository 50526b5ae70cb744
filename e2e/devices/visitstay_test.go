package devices

import (
	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// stay keeps an agent's workspace on r2 with a command that writes nothing, and returns that command.
func (s site) stay(m *devtest.Mover) *skerryv1.Execution {
	s.t.Helper()
	e := m.Start(s.t, "sleep 600", &skerryv1.RunOptions{Npu: 1, Concurrent: new(true), Background: true})
	e = s.awaitState(m, e.Id, skerryv1.StateRunning)
	if e.Runner != "r2" {
		s.t.Fatalf("the command does not visit r2: %v", e)
	}
	s.t.Cleanup(func() {
		_ = devtest.CallErr(m.Executions.CancelExecution, &skerryv1.CancelExecutionRequest{ExecutionId: e.Id})
	})
	return e
}
