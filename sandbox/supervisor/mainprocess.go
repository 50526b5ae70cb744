package supervisor

import (
	"context"
	"encoding/json"
	"syscall"
	"time"

	"skerry.internal/sandbox/supervisor/internal/execdir"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// MainStop says how an instance's main process is stopped.
type MainStop = wire.MainStop

// CodeNotStarted is the exit code of a main process that did not start, unless 126 or 127 applies.
const CodeNotStarted = wire.CodeNotStarted

// CodeLost is that of one whose end nobody saw.
const CodeLost = wire.CodeLost

// MainProcess is the handle of an execution whose spec has Main set.
type MainProcess struct{ *Handle }

// AwaitExec returns true when the program runs, and false if the execution or ctx ends first.
// Another goroutine must be in Wait, which notices a lost shim.
func (m MainProcess) AwaitExec(ctx context.Context) bool {
	began := time.Now()
	for execdir.Pause(ctx, max(time.Since(began)/20, 500*time.Microsecond)) == nil {
		if status, err := m.Status(ctx); err == nil && (status.PID != 0 || status.State != StateRunning) {
			return status.State == StateRunning
		}
	}
	return false
}

// Signal sends a signal to the process alone.
func (m MainProcess) Signal(ctx context.Context, signal syscall.Signal) error {
	return m.request(ctx, wire.AskSignal, MainStop{Signal: signal})
}

// StopWith changes how the process will be stopped. If it is stopping, it gets the signal
// now, and the earlier of the two timeouts holds.
func (m MainProcess) StopWith(ctx context.Context, stop MainStop) error {
	return m.request(ctx, wire.AskStopWith, stop)
}

func (m MainProcess) request(ctx context.Context, verb string, stop MainStop) error {
	body, err := json.Marshal(stop)
	if err != nil {
		return err
	}
	response, err := m.ask(ctx, verb+string(body))
	if err != nil {
		return notRunning(err)
	}
	var reply wire.ConnectReply
	if err := json.Unmarshal(response, &reply); err != nil {
		return err
	}
	return refusal(reply.Refusal)
}
