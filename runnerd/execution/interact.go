package execution

import (
	"context"
	"errors"
	"strconv"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/exec/portforward"
	"skerry.internal/sandbox/supervisor"
)

const (
	// startPatience is how long a call waits for a command that has not started.
	startPatience = 10 * time.Second
	// inputPatience bounds a call that writes to a command that reads slowly.
	inputPatience = 20 * time.Second
)

// Interaction reaches running commands: their input, terminals and ports.
type Interaction struct {
	live    *live.Set
	queries *Queries
	open    context.Context //nolint:containedctx // ends when the engine stops
}

// owned finds an execution of the agent without reading its output: live is
// nil when it has ended.
func (i *Interaction) owned(ctx context.Context, agent, id string) (*live.Execution, *skerryv1.Execution, error) {
	x := i.live.Find(id)
	if x == nil {
		r, err := i.queries.Get(ctx, agent, id)
		return nil, r, err
	}
	r := x.Snapshot()
	if r.Agent != agent {
		return nil, nil, live.Missing(id)
	}
	return x, r, nil
}

// WriteInput writes to an interactive execution, whose data may be larger than
// one chunk of the supervisor. It answers early with what was taken when the
// command does not read; a chunk may be repeated, see supervisor.InputChunk.
func (i *Interaction) WriteInput(ctx context.Context, agent, id string, c supervisor.InputChunk) (supervisor.InputState, error) {
	x, r, err := i.owned(ctx, agent, id)
	switch {
	case err != nil:
		return supervisor.InputState{}, err
	case !r.Interactive:
		return supervisor.InputState{}, inputProblem(supervisor.ErrNotInteractive)
	case x == nil:
		return supervisor.InputState{Accepted: r.InputAccepted, Closed: true}, nil
	}
	ctx, done := live.WhileOpen(ctx, i.open)
	defer done()
	h, err := started(ctx, x)
	if err != nil {
		return supervisor.InputState{}, err
	}
	s, err := writeAll(ctx, h, c)
	if err != nil && context.Cause(ctx) != nil {
		return s, context.Cause(ctx)
	}
	return s, inputProblem(err)
}

// writeAll hands over c in pieces.
func writeAll(ctx context.Context, h *supervisor.Handle, c supervisor.InputChunk) (supervisor.InputState, error) {
	limited, cancel := context.WithTimeout(ctx, inputPatience)
	defer cancel()
	var sum supervisor.InputState
	for known := false; ; known = true {
		part := c
		part.Offset += uint64(sum.Written)
		part.Data = c.Data[sum.Written:min(sum.Written+supervisor.MaxInputChunk, len(c.Data))]
		part.Close = c.Close && sum.Written+len(part.Data) == len(c.Data)
		s, err := h.WriteInput(limited, part)
		var conflict *supervisor.InputOffsetError
		switch {
		case err == nil:
			s.Written += sum.Written
		case sum.Written > 0 && errors.As(err, &conflict):
			return supervisor.InputState{Accepted: conflict.Accepted, Written: sum.Written}, nil
		case known && limited.Err() != nil && ctx.Err() == nil:
			return sum, nil
		default:
			return s, err
		}
		if s.Closed || s.Written == len(c.Data) {
			return s, nil
		}
		if s.Written == sum.Written && !waited(limited) {
			return s, nil
		}
		sum = s
	}
}

// waited pauses before the next try with a command that took nothing.
func waited(ctx context.Context) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(10 * time.Millisecond):
		return true
	}
}

// ResizeTerminal sets the size of an execution's terminal.
func (i *Interaction) ResizeTerminal(ctx context.Context, agent, id string, w supervisor.WindowSize) error {
	x, r, err := i.owned(ctx, agent, id)
	switch {
	case err != nil:
		return err
	case !r.Terminal:
		return inputProblem(supervisor.ErrNoTerminal)
	case x == nil:
		return inputProblem(supervisor.ErrNotRunning)
	}
	ctx, done := live.WhileOpen(ctx, i.open)
	defer done()
	limited, cancel := context.WithTimeout(ctx, startPatience)
	defer cancel()
	h, err := started(limited, x)
	if err != nil {
		return err
	}
	err = h.Resize(limited, w)
	if err != nil && context.Cause(ctx) != nil {
		return context.Cause(ctx)
	}
	return inputProblem(err)
}

// started waits a moment for the supervisor of an execution that is queued.
func started(ctx context.Context, x *live.Execution) (*supervisor.Handle, error) {
	timer := time.NewTimer(startPatience)
	defer timer.Stop()
	select {
	case <-x.Process.Started():
		return x.Process.Handle(), nil
	case <-x.Done:
		return nil, inputProblem(supervisor.ErrNotRunning)
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	case <-timer.C:
		return nil, problem.New(connect.CodeFailedPrecondition, problem.NotRunning, "repeat the call when the execution runs", "the execution is still queued").Retry()
	}
}

// inputProblem words what a supervisor says for those who called.
func inputProblem(err error) error {
	var offset *supervisor.InputOffsetError
	switch {
	case errors.As(err, &offset):
		return offsetProblem(offset)
	case errors.Is(err, supervisor.ErrNotInteractive):
		p := problem.New(connect.CodeFailedPrecondition, problem.NotInteractive, "start it with options.interactive", "the execution takes no input")
		p.Field = "executionId"
		return p
	case errors.Is(err, supervisor.ErrNoTerminal):
		p := problem.New(connect.CodeFailedPrecondition, problem.NotInteractive, "start it with options.interactive.terminal", "the execution has no terminal")
		p.Field = "executionId"
		return p
	case errors.Is(err, supervisor.ErrNotRunning):
		return live.NotRunning()
	case errors.Is(err, context.DeadlineExceeded):
		return problem.New(connect.CodeUnavailable, problem.OutcomeUnknown, "repeat the call, with the same offset if it wrote input", "the execution's supervisor did not respond in time").Retry().Because(err)
	}
	return err
}

func offsetProblem(e *supervisor.InputOffsetError) error {
	at := strconv.FormatUint(e.Accepted, 10)
	p := problem.Invalid("offset", "continue at offset "+at, "input before this offset is missing")
	if !e.Gap {
		p = problem.New(connect.CodeAborted, problem.InputConflict, "continue at offset "+at, "another writer was first")
		p.Field = "offset"
	}
	p.Expected = at
	return p
}

// Connect connects to a port of the loopback in an execution's sandbox.
func (i *Interaction) Connect(ctx context.Context, agent, id string, port uint16) (*Forward, error) {
	x, _, err := i.owned(ctx, agent, id)
	if err != nil {
		return nil, err
	}
	if x == nil {
		return nil, live.NotRunning()
	}
	waiting, done := live.WhileOpen(ctx, i.open)
	defer done()
	h, err := started(waiting, x)
	if err != nil {
		return nil, err
	}
	return portforward.Dial(ctx, i.open, h, port, &x.Forwards, x.Done)
}
