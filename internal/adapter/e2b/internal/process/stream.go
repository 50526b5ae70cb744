package process

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"sync"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/adapter/e2b/internal/protocol"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/base/pause"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// keepAliveEvery is below the idle limits of common proxies.
const keepAliveEvery = 20 * time.Second

// verbatim reports whether a record's text is all of a stream's bytes.
func verbatim(o *skerryv1.Output) bool {
	return !o.GetBinary() && o.GetOmittedBytes()+o.GetCollapsedBytes() == 0 && uint64(len(o.GetText())) == o.GetTotalBytes()
}

// stream sends a process's start, its output from cursor on, and its end.
func (s service) stream(ctx context.Context, e *skerryv1.Execution, cursor uint64, send func(*streamResponse) error) (err error) {
	if e.GetVerdict().GetKind() == skerryv1.VerdictStartFailed || e.Pid == 0 {
		if _, err := end(e); err != nil {
			return err
		}
	}
	out := &output{terminal: e.Terminal, cursor: cursor, send: send}
	if err := out.event(event{Start: &started{e.Pid}}); err != nil {
		return err
	}
	if !skerryv1.Terminal(e.State) || cursor > 0 || !verbatim(e.Stdout) || !verbatim(e.Stderr) {
		e, err = s.follow(ctx, e.Id, out)
	} else if err = out.data("stdout", []byte(e.Stdout.GetText())); err == nil {
		err = out.data("stderr", []byte(e.Stderr.GetText()))
	}
	if err != nil {
		return err
	}
	if err := instanceio.CheckCommand(ctx, s.api.Instances, protocol.SandboxOf(ctx).Instance, e); err != nil {
		return err
	}
	return out.finish(e)
}

func (s service) follow(ctx context.Context, id string, out *output) (*skerryv1.Execution, error) {
	ctx, cancel := context.WithCancel(ctx)
	var pings sync.WaitGroup
	defer pings.Wait()
	defer cancel()
	pings.Go(func() {
		for pause.For(ctx, keepAliveEvery) && out.event(event{KeepAlive: &empty{}}) == nil {
			continue
		}
	})
	return out.relay(ctx, func(ctx context.Context, handle pageHandler) (*skerryv1.Execution, error) {
		return instanceio.Follow(ctx, s.api.Executions, id, out.cursor, handle)
	})
}

// signalNames has the words of Go's os package, which envd reports.
var signalNames = map[string]string{
	"": "killed", "SIGKILL": "killed", "SIGTERM": "terminated", "SIGHUP": "hangup", "SIGINT": "interrupt", "SIGQUIT": "quit", "SIGILL": "illegal instruction",
	"SIGTRAP": "trace/breakpoint trap", "SIGABRT": "aborted", "SIGBUS": "bus error", "SIGFPE": "floating point exception", "SIGSEGV": "segmentation fault",
	"SIGUSR1": "user defined signal 1", "SIGUSR2": "user defined signal 2", "SIGPIPE": "broken pipe", "SIGALRM": "alarm clock",
	"SIGXCPU": "CPU time limit exceeded", "SIGXFSZ": "file size limit exceeded", "SIGSYS": "bad system call",
}

// end returns the last event of a process, or the error that replaces it.
func end(e *skerryv1.Execution) (*ended, error) {
	v := e.GetVerdict()
	if fault := instanceio.FaultOfVerdict(v); fault != nil {
		return nil, fault
	}
	switch kind := v.GetKind(); {
	case protocol.SandboxEnded(v):
		return nil, protocol.NotRunning(v.Detail)
	case kind == skerryv1.VerdictStartFailed:
		return nil, invalid("the command did not start: %s", v.Detail)
	case kind == skerryv1.VerdictTimedOut:
		return nil, protocol.Errorf(http.StatusGatewayTimeout, "the command was killed at its timeout of %d s: %s", e.Command.GetTimeoutS(), v.Detail)
	case kind == skerryv1.VerdictExited || v.GetExitCode() != 0:
		last := &ended{ExitCode: v.GetExitCode(), Exited: true, Status: fmt.Sprintf("exit status %d", v.GetExitCode())}
		if last.ExitCode != 0 {
			last.Error = last.Status
		}
		return last, nil
	}
	status := "signal: " + cmp.Or(signalNames[v.GetSignal()], v.GetSignal())
	return &ended{ExitCode: -1, Status: status, Error: status}, nil
}

// connect sends only new output, as E2B does. Unlike E2B, it also has the end of a process that has ended.
func (s service) connect(ctx context.Context, _ string, req *request, send func(*streamResponse) error) error {
	e, err := s.find(ctx, req.Process, true)
	if err != nil {
		return err
	}
	tail, err := instanceio.Retry(ctx, func(bool) (*connect.Response[skerryv1.ReadExecutionLogsResponse], error) {
		return s.api.Executions.ReadExecutionLogs(ctx, connect.NewRequest(&skerryv1.ReadExecutionLogsRequest{ExecutionId: e.Id, TailBytes: new(uint32(0))}))
	})
	if err != nil {
		return err
	}
	return s.stream(ctx, e, tail.Msg.NextCursor, send)
}
