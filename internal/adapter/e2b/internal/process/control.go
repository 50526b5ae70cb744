package process

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strconv"

	"connectrpc.com/connect"

	"skerry.internal/internal/adapter/e2b/internal/protocol"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

var errNoInput = invalid("the process has no standard input; start it with stdin set to true")

// executions lists the sandbox's commands that have not ended, or the one with a pid.
func (s service) executions(ctx context.Context, pid uint32) (all []*skerryv1.Execution, err error) {
	for req := (&skerryv1.ListExecutionsRequest{Instance: protocol.SandboxOf(ctx).Instance, Pid: pid, Limit: 200}); ; {
		res, err := instanceio.Retry(ctx, func(bool) (*connect.Response[skerryv1.ListExecutionsResponse], error) {
			return s.api.Executions.ListExecutions(ctx, connect.NewRequest(req))
		})
		if err != nil {
			return nil, err
		}
		if all, req.PageToken = append(all, res.Msg.Executions...), res.Msg.NextPageToken; req.PageToken == "" {
			return all, nil
		}
	}
}

func (s service) find(ctx context.Context, which selector, orEnded bool) (*skerryv1.Execution, error) {
	all, err := s.executions(ctx, which.PID)
	if err != nil {
		return nil, err
	}
	for _, e := range all {
		if e.Pid != 0 && (e.Pid == which.PID || which.Tag != "" && tagOf(e) == which.Tag) && (orEnded || !skerryv1.Terminal(e.State)) {
			return e, nil
		}
	}
	return nil, missing(which)
}

func missing(which selector) error {
	if which.Tag != "" {
		return protocol.Errorf(http.StatusNotFound, "process with tag %.64q not found", which.Tag)
	}
	return protocol.Errorf(http.StatusNotFound, "process with pid %d not found", which.PID)
}

// list has no variables, because the record does not keep them.
func (s service) list(ctx context.Context, _ string, _ *empty) (*listResponse, error) {
	all, err := s.executions(ctx, 0)
	out := &listResponse{Processes: []info{}}
	for _, e := range slices.Backward(all) {
		argv := e.Command.GetArgv()
		if len(argv) == 0 {
			argv = []string{"bash", "-c", e.Command.GetShell()}
		}
		if e.Pid != 0 {
			out.Processes = append(out.Processes, info{config{Cmd: argv[0], Args: argv[1:], Cwd: e.Command.GetCwd()}, e.Pid, tagOf(e)})
		}
	}
	return out, err
}

func (s service) cancel(ctx context.Context, id string, kill bool) error {
	wait := uint32(0)
	if kill {
		wait = 10_000
	}
	_, err := instanceio.Retry(ctx, func(bool) (any, error) {
		return s.api.Executions.CancelExecution(ctx, connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: id, Kill: kill, WaitMs: &wait}))
	})
	return err
}

func (s service) signal(ctx context.Context, _ string, req *request) (*empty, error) {
	if req.Signal != "SIGNAL_SIGKILL" && req.Signal != "SIGNAL_SIGTERM" {
		return nil, protocol.Unsupported("the signal "+strconv.Quote(req.Signal[:min(len(req.Signal), 32)]), "use SIGNAL_SIGKILL or SIGNAL_SIGTERM, or run kill")
	}
	e, err := s.find(ctx, req.Process, false)
	if err != nil {
		return nil, err
	}
	return &empty{}, s.cancel(ctx, e.Id, req.Signal == "SIGNAL_SIGKILL")
}

func (s service) resize(ctx context.Context, _ string, req *request) (*empty, error) {
	e, err := s.find(ctx, req.Process, false)
	if err == nil && req.PTY != nil {
		_, err = instanceio.Retry(ctx, func(bool) (any, error) {
			return s.api.Executions.ResizeTerminal(ctx, connect.NewRequest(&skerryv1.ResizeTerminalRequest{ExecutionId: e.Id, Rows: req.PTY.Size.Rows, Cols: req.PTY.Size.Cols}))
		})
	}
	return &empty{}, err
}

// writer appends to a process's input. A repeated call writes nothing twice.
type writer struct {
	which selector
	input instanceio.Input
}

func (s service) openInput(ctx context.Context, which selector) (*writer, error) {
	e, err := s.find(ctx, which, false)
	if err != nil {
		return nil, err
	}
	if !e.Interactive {
		return nil, errNoInput
	}
	return &writer{which, instanceio.NewInput(s.api.Executions, e.Id, e.InputAccepted)}, nil
}

func (w *writer) write(ctx context.Context, data []byte, last bool) error {
	err := w.input.Write(ctx, data, last)
	switch {
	case problem.Of(err).GetReason() == problem.NotRunning:
		return missing(w.which)
	case errors.Is(err, instanceio.ErrInputClosed):
		return invalid("%v; start another process", err)
	}
	return err
}

func (s service) sendInput(ctx context.Context, _ string, req *request) (*empty, error) {
	w, err := s.openInput(ctx, req.Process)
	if err != nil {
		return nil, err
	}
	return &empty{}, w.write(ctx, append(req.Input.Stdin, req.Input.PTY...), false)
}

func (s service) closeStdin(ctx context.Context, _ string, req *request) (*empty, error) {
	w, err := s.openInput(ctx, req.Process)
	if errors.Is(err, errNoInput) {
		return &empty{}, nil
	}
	if err != nil {
		return nil, err
	}
	return &empty{}, w.write(ctx, nil, true)
}

func (s service) streamInput(ctx context.Context, in *connect.ClientStream[streamInputRequest]) (err error) {
	var w *writer
	for err == nil && in.Receive() {
		switch msg := in.Msg(); {
		case msg.Start != nil:
			w, err = s.openInput(ctx, msg.Start.Process)
		case msg.Data != nil && w == nil:
			err = invalid("data: no process is selected; send start first")
		case msg.Data != nil:
			err = w.write(ctx, append(msg.Data.Input.Stdin, msg.Data.Input.PTY...), false)
		}
	}
	if err != nil {
		return err
	}
	return in.Err()
}
