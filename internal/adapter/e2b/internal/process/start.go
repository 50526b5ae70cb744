// Package process serves E2B's commands and terminals. Each process is an execution in the
// sandbox's instance, and the runner finds it again by its pid.
package process

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"math"
	"net/http"
	"strconv"
	"strings"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/internal/adapter/e2b/internal/protocol"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/base/retry"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// quickMS is how long a start waits, so that a short command needs one call of the API.
	quickMS = 40
	maxTag  = 64
	// Variables by which a command asks for devices.
	envNPU, envNPUKind = "SKERRY_NPU", "SKERRY_NPU_KIND"
)

type service struct{ api *client.Client }

// Mount adds the procedures of process.Process.
func Mount(mux *http.ServeMux, api *client.Client) {
	const prefix = "/process.Process/"
	s := service{api}
	protocol.ServerStream(mux, prefix+"Start", s.start)
	protocol.ServerStream(mux, prefix+"Connect", s.connect)
	protocol.Unary(mux, prefix+"List", s.list)
	protocol.Unary(mux, prefix+"Update", s.resize)
	protocol.Unary(mux, prefix+"SendSignal", s.signal)
	protocol.Unary(mux, prefix+"SendInput", s.sendInput)
	protocol.Unary(mux, prefix+"CloseStdin", s.closeStdin)
	protocol.ClientStream(mux, prefix+"StreamInput", s.streamInput)
}

func invalid(format string, args ...any) error {
	return protocol.Errorf(http.StatusBadRequest, format, args...)
}

// newKey returns an idempotency key, which also stores the tag.
func newKey(tag string) string {
	return "e2b:" + rand.Text() + ":" + base64.RawURLEncoding.EncodeToString([]byte(tag))
}

func tagOf(e *skerryv1.Execution) string {
	if parts := strings.Split(e.IdempotencyKey, ":"); len(parts) == 3 && parts[0] == "e2b" {
		tag, _ := base64.RawURLEncoding.DecodeString(parts[2]) // another client's key has no tag
		return string(tag)
	}
	return ""
}

// options gives the command the request's deadline, at which E2B also ends it.
func options(ctx context.Context, user string, req *startRequest) (*skerryv1.RunOptions, error) {
	box := protocol.SandboxOf(ctx)
	env := protocol.WithVariable(req.Process.Envs, "E2B_SANDBOX_ID", protocol.SandboxID(box.Instance))
	o := &skerryv1.RunOptions{Instance: box.Instance, User: box.User(user), Cwd: box.Cwd(req.Process.Cwd), Env: env, TimeoutS: math.MaxUint32,
		Npu: box.NPU, IdempotencyKey: newKey(req.Tag), WaitMs: new(uint32(quickMS)), WaitForReader: true}
	if deadline, ok := ctx.Deadline(); ok {
		o.TimeoutS = uint32(min(max(math.Ceil(time.Until(deadline).Seconds()), 1), math.MaxUint32))
	}
	if text := env[envNPU]; text != "" {
		n, err := strconv.ParseUint(text, 10, 32)
		if o.Npu = uint32(n); err != nil {
			return nil, invalid("envs.%s: %.32q is not a number of chips; use a number such as 1", envNPU, text)
		}
	}
	if o.Npu > 0 {
		o.NpuKind = cmp.Or(env[envNPUKind], box.NPUKind)
	}
	switch {
	case len(req.Tag) > maxTag:
		return nil, invalid("tag: is longer than %d bytes; use a shorter one", maxTag)
	case req.PTY != nil:
		o.WaitMs, o.Interactive = new(uint32(0)), &skerryv1.Interactive{Terminal: &skerryv1.TerminalOptions{Rows: req.PTY.Size.Rows, Cols: req.PTY.Size.Cols, Term: env["TERM"]}}
	case req.Stdin == nil || *req.Stdin:
		o.WaitMs, o.Interactive = new(uint32(0)), &skerryv1.Interactive{Stdin: true}
	}
	return o, nil
}

func (s service) start(ctx context.Context, user string, req *startRequest, send func(*streamResponse) error) error {
	o, err := options(ctx, user, req)
	if err != nil {
		return err
	}
	res, err := instanceio.Retry(ctx, func(first bool) (*connect.Response[skerryv1.RunCommandResponse], error) {
		o.FirstUse = first
		return s.api.Executions.RunCommand(context.WithoutCancel(ctx), connect.NewRequest(&skerryv1.RunCommandRequest{Program: req.Process.Cmd, Args: req.Process.Args, Options: o}))
	})
	if err != nil {
		return err
	}
	id, late := res.Msg.Execution.Id, instanceio.PatienceOf(ctx).Delayed()
	e, err := s.awaitPID(ctx, res.Msg.Execution)
	if err == nil {
		err = s.stream(ctx, e, 0, send)
	}
	// Nobody could end a command whose pid was never sent. The wait for devices also counts as its time.
	if e == nil || o.Npu > 0 && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		_ = s.cancel(context.WithoutCancel(ctx), id, false) // its timeout also ends it
	}
	if deadline, ok := ctx.Deadline(); ok && late && err != nil && time.Until(deadline) < time.Second {
		return &instanceio.Fault{Cause: ending.Unreachable, Detail: "an outage used a part of the command's timeout"}
	}
	return err
}

func (s service) awaitPID(ctx context.Context, e *skerryv1.Execution) (*skerryv1.Execution, error) {
	waits := retry.Backoff{First: 2 * time.Millisecond, Max: 250 * time.Millisecond}
	for polls := 1; e.Pid == 0 && !skerryv1.Terminal(e.State); polls++ {
		wait := uint32(waits.Delay(polls).Milliseconds())
		res, err := instanceio.Retry(ctx, func(bool) (*connect.Response[skerryv1.GetExecutionResponse], error) {
			return s.api.Executions.GetExecution(ctx, connect.NewRequest(&skerryv1.GetExecutionRequest{ExecutionId: e.Id, WaitMs: &wait}))
		})
		if err != nil {
			return nil, err
		}
		e = res.Msg.Execution
	}
	return e, nil
}
