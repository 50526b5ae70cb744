package containers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"github.com/moby/moby/api/pkg/stdcopy"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"

	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/docker/internal/streams"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// keepExecs is how long an exec can be inspected after its end, as in Docker.
const keepExecs = 5 * time.Minute

// exec is one command in a container.
type exec struct {
	b      *box
	id     string
	config container.ExecCreateRequest
	keys   streams.Keys

	started atomic.Bool
	// polled is set if a client has inspected it while it ran, which is how a client waits for a detached exec.
	polled atomic.Bool
	// inspected is set after the first inspection while it ran.
	inspected atomic.Bool
	// execution is set when submitted is closed, and result when done is.
	submitted, done chan struct{}
	execution       string
	pid, code       int
	// fault takes the place of the code.
	fault *instanceio.Fault
}

func createExec(b *box, w http.ResponseWriter, r *http.Request) error {
	e := &exec{b: b, id: protocol.NewID(), submitted: make(chan struct{}), done: make(chan struct{})}
	if err := protocol.Decode(r, &e.config); err != nil {
		return err
	}
	var err error
	e.keys, err = streams.ParseKeys(e.config.DetachKeys, e.config.Tty)
	switch now := b.get(); {
	case err != nil:
		return err
	case len(e.config.Cmd) == 0:
		return invalid("No exec command specified")
	case e.config.Privileged && !b.t.cfg.IgnorePrivileged:
		return protocol.Unsupported("--privileged", "use --user root, "+orIgnorePrivileged)
	case now.Status != container.StateRunning || now.Ending:
		return now.notRunning()
	case e.config.Privileged:
		b.t.cfg.Warn(notPrivileged)
	}
	b.t.mu.Lock()
	b.t.execs[e.id] = e
	b.t.mu.Unlock()
	e.event(events.ActionExecCreate)
	return protocol.JSON(w, http.StatusCreated, container.ExecCreateResponse{ID: e.id})
}

func (t *Table) withExec(handle func(*exec, http.ResponseWriter, *http.Request) error) protocol.Handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		t.mu.Lock()
		e := t.execs[r.PathValue("id")]
		t.mu.Unlock()
		if e == nil {
			return protocol.Errorf(http.StatusNotFound, "No such exec instance: %.64s", r.PathValue("id"))
		}
		return handle(e, w, r)
	}
}

func (t *Table) dropExecs(match func(*exec) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.execs, func(_ string, e *exec) bool { return match(e) })
}

// AwaitPolledExecs returns when the execs that clients have polled have made their reports. It must follow the removal of their containers.
func (t *Table) AwaitPolledExecs(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, instanceio.PatienceOf(ctx).Limit())
	defer cancel()
	for t.polledExecs.Load() > 0 && pause.For(ctx, 10*time.Millisecond) {
		continue
	}
}

// notePolled counts a running exec in polledExecs until its end.
func (e *exec) notePolled() {
	if e.polled.Swap(true) {
		return
	}
	e.b.t.polledExecs.Add(1)
	go func() {
		<-e.done
		e.b.t.polledExecs.Add(-1)
	}()
}

func (e *exec) event(action events.Action) {
	e.b.event(events.Action(fmt.Sprintf("%s: %.1000s", action, strings.Join(e.config.Cmd, " "))), "execID", e.id)
}

// start reports a refusal in the stream, as Docker does. Its CLI does not show why an upgrade failed.
// The Python SDK does, and would take the stream for the command's output.
func (e *exec) start(w http.ResponseWriter, r *http.Request) error {
	var q container.ExecStartRequest
	if err := protocol.Decode(r, &q); err != nil {
		return err
	}
	if e.started.Swap(true) {
		return protocol.Errorf(http.StatusConflict, "exec command %s has already run", e.id)
	}
	before, began := e.b.get(), time.Now()
	refusal := e.blame(e.submit(reportingTo(e.b.ctx, r), before, q))
	if r.Context().Err() != nil && time.Since(began) > slowStart {
		faults{e.b}.report(&instanceio.Fault{Cause: ending.Unreachable, Detail: "the client left while its command waited to start"})
	}
	if refusal != nil && (q.Detach || before.Status != container.StateRunning || protocol.FromPython(r) && !overLimit(refusal)) {
		e.end(codeCannotRun)
		return refusal
	}
	out := &streams.Output{To: io.Discard, Raw: q.Tty, Stdout: e.config.AttachStdout, Stderr: e.config.AttachStderr}
	if q.Detach {
		go func() { e.end(e.finish(before, nil, out)) }()
		return protocol.Done(w, http.StatusOK, nil)
	}
	conn, err := streams.Hijack(w, r, q.Tty)
	if err != nil {
		e.end(codeLost)
		return err
	}
	defer conn.Close()
	out.To, conn.Keys = lenient{conn}, e.keys
	if refusal != nil {
		e.refuse(refusal, out)
		return nil
	}
	e.end(e.finish(before, conn, out))
	return nil
}

// refuse reports a command that is too large as a failed one, because its harness can continue.
func (e *exec) refuse(refusal error, out *streams.Output) {
	e.b.warn("exec refused", refusal)
	if overLimit(refusal) {
		_ = out.Send(stdcopy.Stdout, []byte(notStartedText+protocol.Message(refusal)+"\r\n")) // out is lenient
	} else {
		out.Fail(refusal)
	}
	e.end(codeCannotRun)
}

// lenient discards the output of an exec whose client has left. Its command continues.
type lenient struct{ to io.Writer }

func (l lenient) Write(data []byte) (int, error) {
	_, _ = l.to.Write(data)
	return len(data), nil
}

func (e *exec) submit(ctx context.Context, r *record, q container.ExecStartRequest) error {
	defer close(e.submitted)
	c := e.config
	if r.Status != container.StateRunning || r.Ending {
		return r.notRunning()
	}
	if err := (copies{e.b}).push(ctx); err != nil {
		return err
	}
	argv, env := runnable(c.Cmd, variables(c.Env))
	o := &skerryv1.RunOptions{Instance: r.Instance, User: c.User, Cwd: c.WorkingDir, Env: env, TimeoutS: math.MaxUint32, IdempotencyKey: "docker:" + e.id,
		WaitMs: new(uint32(0)), WaitForReader: !q.Detach, Detached: q.Detach,
		Interactive: interactive(c.Tty, c.AttachStdin && !q.Detach, cmp.Or(q.ConsoleSize, c.ConsoleSize), merged(r.Env, env))}
	if r.leasesPerExec() {
		o.Npu, o.NpuKind = r.Chips, r.ChipKind
	}
	res, err := instanceio.Retry(ctx, func(first bool) (*connect.Response[skerryv1.RunCommandResponse], error) {
		o.FirstUse = first
		return e.b.t.cfg.API.Executions.RunCommand(ctx, connect.NewRequest(&skerryv1.RunCommandRequest{Program: argv[0], Args: argv[1:], Options: o}))
	})
	if err == nil {
		e.execution = res.Msg.Execution.Id
		e.event(events.ActionExecStart)
	}
	return err
}

// finish returns the exit code, once the output is sent and the bind mounts are copied back. conn is nil if it is detached.
func (e *exec) finish(before *record, conn *streams.Conn, out *streams.Output) int {
	ctx := e.b.ctx
	ended, err := conn.Serve(ctx, e.b.t.cfg.API, e.execution, out, conn != nil && e.config.AttachStdin, !e.config.Tty)
	gaveUpPolling := conn == nil && e.polled.Load() && ended.GetVerdict().GetReason() == problem.InstanceNotRunning
	if err == nil && (conn.ClientLeft() || gaveUpPolling) {
		e.b.t.cfg.Faults.ReportAbandoned(ctx, before.Instance, ended.Verdict)
	}
	code := codeLost
	if err == nil {
		e.pid = int(ended.Pid)
		err = faults{e.b}.ofExec(before, ended)
	}
	if err == nil && e.failedAsTooLong(ended.Verdict) {
		code, err = codeExecFailed, out.Send(stdcopy.Stderr, fmt.Appendf(nil, "exec %.4096s: %s\n", e.config.Cmd[0], tooLongText))
	} else if err == nil {
		code, err = report(ended.Verdict, e.config.Cmd[0], out)
	}
	if err == nil {
		err = e.copyBack(before)
	}
	if conn != nil {
		err = cmp.Or(err, out.Incomplete())
	}
	if err != nil {
		err = e.blame(err)
		e.b.warn("exec failed", err)
		out.Fail(err)
		return cmp.Or(code, codeLost)
	}
	return code
}

// blame also keeps a fault for inspect.
func (e *exec) blame(err error) error {
	err = faults{e.b}.blame(err)
	e.fault, _ = errors.AsType[*instanceio.Fault](err)
	return err
}

// copyBack leaves the work to the container's end, if that has come, and waits out a pause.
func (e *exec) copyBack(before *record) error {
	for ctx := e.b.ctx; ; {
		err := copies{e.b}.pull(ctx)
		if now := e.b.get(); err != nil && now.ends > before.ends && now.Error == "" {
			return nil
		} else if now.ends > before.ends || problem.Of(err).GetReason() != problem.InstanceNotRunning || !pause.For(ctx, retryPause/10) {
			return notCopiedBack(err)
		}
	}
}

func notCopiedBack(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("bind mounts were not copied back: %w. The container keeps its files, and its next exec or its stop tries again", err)
}

func (e *exec) end(code int) {
	e.code = code
	close(e.done)
	e.b.event(events.ActionExecDie, "execID", e.id, "exitCode", strconv.Itoa(code))
	time.AfterFunc(keepExecs, func() {
		e.b.t.mu.Lock()
		defer e.b.t.mu.Unlock()
		delete(e.b.t.execs, e.id)
	})
}

func (e *exec) inspect(w http.ResponseWriter, r *http.Request) error {
	c := e.config
	state := container.ExecInspectResponse{ID: e.id, ContainerID: e.b.id, OpenStdin: c.AttachStdin, OpenStdout: c.AttachStdout, OpenStderr: c.AttachStderr,
		ProcessConfig: &container.ExecProcessConfig{Tty: c.Tty, Entrypoint: c.Cmd[0], Arguments: c.Cmd[1:], Privileged: new(false), User: c.User}}
	select {
	case <-e.done:
		if e.fault != nil {
			return e.fault
		}
		state.ExitCode, state.Pid = &e.code, e.pid
	default:
		state.Running = e.started.Load()
	}
	if state.Running {
		// The Python SDK's exec_run inspects each exec once, even a detached one for which nobody waits.
		if repeated := e.inspected.Swap(true); repeated || !protocol.FromPython(r) {
			e.notePolled()
		}
		<-e.submitted
		res, err := protocol.Call(r.Context(), e.b.t.cfg.API.Executions.GetExecution, &skerryv1.GetExecutionRequest{ExecutionId: e.execution})
		if err != nil {
			return err
		}
		state.Pid = int(res.Execution.Pid)
	}
	return protocol.JSON(w, http.StatusOK, state)
}

func (e *exec) resize(w http.ResponseWriter, r *http.Request) error {
	select {
	case <-e.submitted:
		return resizeTerminal(e.b.t.cfg.API, e.execution, w, r)
	case <-time.After(10 * time.Second):
		return protocol.Errorf(http.StatusConflict, "exec %s has not started", e.id)
	}
}
