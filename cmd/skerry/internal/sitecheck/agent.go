package sitecheck

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/api/bearer"
	"skerry.internal/internal/api/ending"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	pollMS = 500
	// briefLimit is for calls that continue after an interrupt.
	briefLimit = 20 * time.Second
)

// agent is the temporary one of a target.
type agent struct {
	api     *client.Client
	options Options
	target  target
	name    string
	// exists is set before its first token is requested.
	exists bool
	token  string
	// home is the runner that its requests name: the target, or a pool's storage runner.
	home, workspace string
	// host ran its first command, and used has all runners that ran one.
	host *skerryv1.Runner
	used []string
}

func (a *agent) as(ctx context.Context) context.Context { return bearer.With(ctx, a.token) }

func asAdmin(ctx context.Context) context.Context { return bearer.With(ctx, "") }

// mint completes a request for a token. An interrupt does not cut it off, or the purge could overtake it.
func (a *agent) mint(ctx context.Context, req *skerryv1.CreateTokenRequest) (string, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(asAdmin(ctx)), briefLimit)
	defer cancel()
	req.Subject, req.Project, req.Description = cmp.Or(req.Subject, a.name), a.options.Project, "skerry check"
	req.ExpiresS = uint64(time.Hour.Seconds() + 12*a.options.Wait.Seconds()) // each check can wait
	if pool := a.target.pool; pool != nil {
		req.Runners = []string{a.home, pool.Name + "-pilot-*"}
		if req.Project == "" && len(pool.Projects) > 0 && !slices.Contains(pool.Projects, skerryv1.AllProjects) {
			req.Project = pool.Projects[0]
		}
	}
	a.exists = true
	res, err := instanceio.Call(ctx, a.api.Tokens.CreateToken, req)
	return res.GetSecret(), err
}

// start submits a script. o may be nil.
func (a *agent) start(ctx context.Context, script string, o *skerryv1.RunOptions) (*skerryv1.Execution, error) {
	o = cmp.Or(o, &skerryv1.RunOptions{})
	o.IdempotencyKey, o.Background = nonce(), true
	if o.Instance == "" {
		o.Runner = a.home
	}
	res, err := instanceio.Call(ctx, a.api.Executions.RunCommand, &skerryv1.RunCommandRequest{Program: "/bin/bash", Args: []string{"-euc", script}, Options: o})
	return res.GetExecution(), err
}

// await follows an execution until it has ended or, if ready is not nil, is ready. It cancels one that it gives up.
func (a *agent) await(ctx context.Context, e *skerryv1.Execution, ready func(*skerryv1.Execution) bool) (*skerryv1.Execution, error) {
	w := a.newWait()
	defer func() { a.used = append(a.used, e.Runner) }()
	for !skerryv1.Terminal(e.State) && (ready == nil || !ready(e)) {
		res, err := instanceio.Call(ctx, a.api.Executions.GetExecution, &skerryv1.GetExecutionRequest{ExecutionId: e.Id, WaitMs: new(uint32(pollMS))})
		if err == nil && res.Execution.State == skerryv1.StateQueued {
			err = w.note(ctx, "it waits for "+cmp.Or(res.Execution.WaitingFor, "its turn"))
		} else if why := res.GetExecution().GetProblem(); why != "" {
			err = Failed.because("check the disk of the runner's data_dir", "%s", why)
		}
		if err != nil {
			a.cancel(ctx, e)
			return nil, err
		}
		e = res.Execution
	}
	if slices.Contains([]string{ending.Drain, ending.PilotEnded, ending.Operator, ending.NoCapacity}, e.Verdict.GetCause()) {
		return nil, NotRun.because(runAgain, "the command was cut off: %s", outcomeOf(e))
	}
	return e, nil
}

func (a *agent) cancel(ctx context.Context, e *skerryv1.Execution) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), briefLimit)
	defer cancel()
	_, _ = a.api.Executions.CancelExecution(ctx, connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: e.Id})) // the purge does it otherwise
}

// try runs a script, which may fail.
func (a *agent) try(ctx context.Context, script string, o *skerryv1.RunOptions) (*skerryv1.Execution, error) {
	e, err := a.start(ctx, script, o)
	if err != nil {
		return nil, err
	}
	return a.await(ctx, e, nil)
}

// expect runs a script that must succeed and print want.
func (a *agent) expect(ctx context.Context, script string, o *skerryv1.RunOptions, want string) error {
	e, err := a.try(ctx, script, o)
	if err != nil {
		return err
	}
	if err := succeeded(e); err != nil || stdout(e) == want {
		return err
	}
	return Failed.because("", "the command printed %.300q instead of %q", stdout(e), want)
}

func stdout(e *skerryv1.Execution) string { return strings.TrimSpace(e.Stdout.GetText()) }

func succeeded(e *skerryv1.Execution) error {
	const notFound = 127
	switch v := e.Verdict; {
	case v.GetKind() != skerryv1.VerdictExited || v.Owner == ending.Cluster:
	case v.GetExitCode() == 0:
		return nil
	case v.GetExitCode() == notFound && strings.Contains(e.Stderr.GetText(), "not found"):
		return NotRun.because("install it below /usr on that host", "the check needs a program: %s", strings.TrimSpace(e.Stderr.GetText()))
	}
	return Failed.because("", "%s", outcomeOf(e))
}

func outcomeOf(e *skerryv1.Execution) string {
	parts := []string{display.VerdictText(e), e.Verdict.GetDetail(), strings.TrimSpace(e.Stderr.GetText())}
	return strings.Join(slices.DeleteFunc(parts, func(s string) bool { return s == "" }), ": ")
}

func (a *agent) write(ctx context.Context, runner, path string, data []byte) error {
	_, err := instanceio.Call(ctx, a.api.Files.WriteFile, &skerryv1.WriteFileRequest{Workspace: &skerryv1.WorkspaceSelector{Runner: runner}, Path: path,
		IfExists: "overwrite", Content: &skerryv1.WriteFileRequest_Data{Data: data}})
	return err
}

// download returns a committed file, or a directory as a tar archive.
func (a *agent) download(ctx context.Context, path string) (data []byte, _ error) {
	stream, err := a.api.Files.DownloadFile(ctx, connect.NewRequest(&skerryv1.DownloadFileRequest{Path: path, Archive: true}))
	if err != nil {
		return nil, err
	}
	defer func() { _ = stream.Close() }()
	for stream.Receive() {
		data = append(data, stream.Msg().GetData()...)
	}
	return data, stream.Err()
}
