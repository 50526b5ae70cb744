package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/personal"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// runFlags are what sh and run have in common.
type runFlags struct {
	request       skerryv1.RunOptions
	wait, timeout time.Duration
	background    bool
	cancelOnExit  bool
	env           []string
	stdin         bool
	interactiveFlags
}

func (f *runFlags) register(c *cobra.Command) {
	flags := c.Flags()
	f.interactiveFlags.register(flags)
	optionFlags(c, &f.request)
	flags.DurationVar(&f.wait, "wait", 30*time.Second, "maximum time to wait, by default unlimited with -i, -t or --instance and inside skerry up -- COMMAND, and up to 10m longer while a pool starts a pilot; then skerry exits with 124 and the command continues")
	flags.BoolVar(&f.background, "background", false, "do not wait; print the execution's ID")
	flags.BoolVar(&f.cancelOnExit, "cancel-on-exit", false, "wait without a limit, and cancel the command if skerry ends first, even by SIGKILL")
	for _, leaves := range []string{"background", "wait", "detach-keys"} {
		c.MarkFlagsMutuallyExclusive("cancel-on-exit", leaves)
	}
	flags.DurationVar(&f.timeout, "timeout", 0, "wall-clock limit of the command (default: the runner's)")
	flags.StringVar(&f.request.Runner, "runner", "", "runner to use (default: the agent's current runner)")
	flags.StringArrayVar(&f.request.RunnerSelector, "runner-label", nil, "run only on a runner with these labels: k=v, k!=v or \"k in (v, w)\" (repeatable)")
	flags.StringVar(&f.request.IdempotencyKey, "idempotency-key", "", "run at most once for this key")
	flags.StringVar(&f.request.Cwd, "cwd", "", "working directory, relative to the workspace, or any path in an instance")
	flags.StringArrayVar(&f.env, "env", nil, "variable to set, as NAME=VALUE (repeatable), or the name or ID of an environment to use (see skerry env list)")
	flags.BoolVar(&f.stdin, "stdin", false, "send standard input, at most 1 MiB (default: the command reads nothing)")
	flags.StringVar(&f.request.Network, "network", "", "name of a network policy, or none (default: the runner's network.default)")
	flags.Uint32Var(&f.request.Npu, "npu", 0, "number of accelerator devices to lease; the command waits until they are free")
	flags.StringVar(&f.request.NpuKind, "npu-kind", "", "kind of device, such as ascend (default: any)")
	flags.StringVar(&f.request.RequireTier, "require-tier", "", "fail unless the runner's sandbox tier is at least this")
}

func (f *runFlags) options(stdin io.Reader) (*skerryv1.RunOptions, error) {
	o := proto.CloneOf(&f.request)
	if o.Instance == "" && f.set.Changed("instance") { // as after a failed start in a script
		return nil, errors.New("--instance: is empty; give an ID, or omit the flag to run in the workspace")
	}
	if f.wait < 0 {
		return nil, errors.New("wait: must not be negative")
	}
	if f.timeout < 0 || (f.timeout > 0 && f.timeout < time.Second) {
		return nil, errors.New("timeout: must be at least 1s")
	}
	o.TimeoutS = uint32((f.timeout + time.Second - 1) / time.Second)
	var err error
	if o.Env, o.EnvironmentId, err = parseEnv(f.env); err != nil {
		return nil, err
	}
	if f.stdin {
		const most = 1 << 20
		b, err := io.ReadAll(io.LimitReader(stdin, most+1))
		if err != nil {
			return nil, fmt.Errorf("--stdin: %w", err)
		}
		if len(b) > most {
			return nil, errors.New("--stdin: over the limit of 1048576 bytes; stream it with -i, or upload it with skerry file put")
		}
		o.Stdin = b
	}
	return o, nil
}

// parseEnv splits the values of --env into variables and an environment.
func parseEnv(values []string) (variables map[string]string, environment string, _ error) {
	for _, pair := range values {
		name, value, ok := strings.Cut(pair, "=")
		if !ok && pair != "" && environment == "" {
			environment = pair
			continue
		}
		if !ok {
			return nil, "", fmt.Errorf("--env: %q is neither NAME=VALUE nor the only environment; a command uses at most one", pair)
		}
		if variables == nil {
			variables = map[string]string{}
		}
		variables[name] = value
	}
	return variables, environment, nil
}

func shCommand(a *app) *cobra.Command {
	var f runFlags
	var script bool
	c := &cobra.Command{
		Use: "sh [flags] 'COMMAND' [ARG...]", Short: "Run a shell command in the agent's workspace or an instance",
		Long:    "Run a shell command in the agent's workspace. Bash runs with -euo pipefail, so it stops at the first failure, unless --shell-mode is plain.\nWith -it, it is attached to this terminal; omit COMMAND for an interactive bash.\nWith --instance, it runs there in plain bash, or else sh, and its background processes stay.",
		Example: "  skerry sh -it\n  tar c data | skerry sh -i 'tar x'\n  skerry sh 'python3 analyse.py > out.csv'\n  skerry sh --background --timeout 6h ./train.sh\n  skerry sh --env env_01... 'python train.py'\n  skerry sh --network pypi 'pip install --target lib attrs'\n  skerry sh --nodes 2 --npu 8 --network fabric 'torchrun train.py'\n  skerry sh --script jobs/run.sh -- --fast\n  skerry sh --instance in_01... --user root --cwd /srv 'make install'",
		Args: func(cmd *cobra.Command, args []string) error {
			if f.terminal && !script {
				return nil
			}
			return cobra.MinimumNArgs(1)(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return start(cmd.Context(), a, &f, interactiveShell)
			}
			return start(cmd.Context(), a, &f, func(ctx context.Context, c *client.Client, o *skerryv1.RunOptions) (*skerryv1.Execution, error) {
				req := &skerryv1.RunShellRequest{Command: args[0], Arguments: args[1:], Options: o}
				if script {
					req.Command, req.ScriptPath = "", args[0]
				}
				res, err := c.Executions.RunShell(ctx, connect.NewRequest(req))
				if err != nil {
					return nil, err
				}
				return res.Msg.Execution, nil
			})
		},
	}
	c.Flags().BoolVar(&script, "script", false, "COMMAND is the path of a script in the workspace")
	shellModeFlag(c, &f.request.ShellMode)
	f.register(c)
	c.Flags().SetInterspersed(true)
	return c
}

// interactiveShell starts bash for somebody who types.
func interactiveShell(ctx context.Context, c *client.Client, o *skerryv1.RunOptions) (*skerryv1.Execution, error) {
	if _, set := o.Env["PS1"]; !set {
		if o.Env == nil {
			o.Env = map[string]string{}
		}
		o.Env["PS1"] = `skerry:\w\$ `
	}
	req := &skerryv1.RunCommandRequest{Program: "/bin/bash", Args: []string{"--noprofile", "--norc", "-i"}, Options: o}
	if o.Instance != "" { // an image may lack bash
		req.Program, req.Args = "/bin/sh", []string{"-c", "command -v bash >/dev/null && exec bash -i; exec /bin/sh -i"}
	}
	res, err := c.Executions.RunCommand(ctx, connect.NewRequest(req))
	if err != nil {
		return nil, err
	}
	return res.Msg.Execution, nil
}

func runCommand(a *app) *cobra.Command {
	var f runFlags
	c := &cobra.Command{
		Use: "run [flags] -- PROG [ARG...]", Short: "Run a program without a shell in the agent's workspace or an instance",
		Example: "  skerry run -- python3 analyse.py --input data.csv",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return start(cmd.Context(), a, &f, func(ctx context.Context, c *client.Client, o *skerryv1.RunOptions) (*skerryv1.Execution, error) {
				res, err := c.Executions.RunCommand(ctx, connect.NewRequest(&skerryv1.RunCommandRequest{Program: args[0], Args: args[1:], Options: o}))
				if err != nil {
					return nil, err
				}
				return res.Msg.Execution, nil
			})
		},
	}
	f.register(c)
	c.Flags().SetInterspersed(false)
	return c
}

type submit func(context.Context, *client.Client, *skerryv1.RunOptions) (*skerryv1.Execution, error)

// start runs something, shows it as the flags ask and ends as the command did.
func start(ctx context.Context, a *app, f *runFlags, call submit) error {
	c, err := a.connect()
	if err != nil {
		return err
	}
	if !f.cancelOnExit {
		return startAndShow(ctx, a, c, f, call)
	}
	canceller, err := a.startCanceller()
	if err != nil {
		return fmt.Errorf("--cancel-on-exit: %w", err)
	}
	f.wait, f.keys = unlimitedWait, ""
	result := startAndShow(ctx, a, c, f, func(ctx context.Context, c *client.Client, o *skerryv1.RunOptions) (*skerryv1.Execution, error) {
		o.WaitMs = new(uint32(0)) // the canceller needs the ID at once
		e, err := call(ctx, c, o)
		canceller.watch(e.GetId())
		return e, err
	})
	return canceller.finish(ctx, c, result)
}

func startAndShow(ctx context.Context, a *app, c *client.Client, f *runFlags, call submit) error {
	o, err := f.options(a.stdin)
	if err != nil {
		return err
	}
	if f.any() {
		if err := f.check(a, f); err != nil {
			return err
		}
		o.Interactive = f.interactiveFlags.options(a)
	}
	f.defaultWaits(a, o)
	deadline := time.Now().Add(f.wait)
	// With --json the answer is held back; else the output is followed as it comes.
	var hold uint32
	if a.json && !f.background {
		hold = waitMS(min(f.wait, startHold))
	}
	o.WaitMs = &hold
	o.Background = f.background
	starting, started := a.starting(ctx, "command", "exec list")
	e, err := call(starting, c, o)
	started()
	if err != nil {
		return err
	}
	a.waitsForExecution(e.Id)
	if !f.background {
		defer tellQueued(ctx, a, c, e)()
	}
	switch {
	case f.background && a.json:
		return a.printJSON(e)
	case f.background:
		return a.println(e.Id)
	case f.any():
		return interact(ctx, a, c, f, e)
	case a.json:
		e, err = f.waitRounds(e, deadline, func(e *skerryv1.Execution, until time.Time) (*skerryv1.Execution, error) {
			return awaitUntil(ctx, c, e, until)
		})
		if err != nil {
			return err
		}
		if err := a.printJSON(e); err != nil {
			return err
		}
	default:
		out := &logPrinter{app: a, api: c, id: e.Id}
		e, err = f.waitRounds(e, deadline, func(e *skerryv1.Execution, until time.Time) (*skerryv1.Execution, error) {
			return show(ctx, out, e, until)
		})
		if err != nil {
			return err
		}
		return out.exit(e)
	}
	return ended(a, e)
}

// defaultWaits sets --wait and --wait-for-reader, unless the caller has.
func (f *runFlags) defaultWaits(a *app, o *skerryv1.RunOptions) {
	if (o.Instance != "" || os.Getenv(personal.CommandVariable) != "") && !f.set.Changed("wait") {
		f.wait = unlimitedWait
	}
	if !f.set.Changed("wait-for-reader") {
		o.WaitForReader = !f.background && !a.json && isRegularFile(a.stdout)
	}
}

// isRegularFile is false for a pipe or a terminal, whose reader could hold a command up for ever.
func isRegularFile(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode().IsRegular()
}

const maxWaitMS = 30_000

const unlimitedWait = 10 * 365 * 24 * time.Hour

func waitMS(d time.Duration) uint32 {
	return uint32(min(max(d.Milliseconds(), 0), maxWaitMS))
}

// awaitUntil waits in steps of what one call may wait.
func awaitUntil(ctx context.Context, c *client.Client, e *skerryv1.Execution, deadline time.Time) (*skerryv1.Execution, error) {
	for !skerryv1.Terminal(e.State) && time.Until(deadline) > 0 {
		var err error
		if e, err = refresh(ctx, c, e, deadline); err != nil {
			return nil, err
		}
	}
	return e, nil
}

// refresh reads an execution again, waiting for its end until the deadline or for one call's maximum.
func refresh(ctx context.Context, c *client.Client, e *skerryv1.Execution, deadline time.Time) (*skerryv1.Execution, error) {
	res, err := longWait(ctx, deadline, c.Executions.GetExecution, &skerryv1.GetExecutionRequest{ExecutionId: e.Id, WaitMs: new(waitMS(time.Until(deadline)))})
	if err != nil {
		return nil, fmt.Errorf("execution %s was started, but waiting for it failed: %w", e.Id, err)
	}
	return res.Msg.Execution, nil
}

// show follows the output until the end or the deadline.
func show(ctx context.Context, out *logPrinter, e *skerryv1.Execution, deadline time.Time) (*skerryv1.Execution, error) {
	waiting, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	final, err := out.follow(waiting)
	if err == nil {
		return final, nil
	}
	// The server, who knows the deadline too, may be the first to see it pass.
	if ctx.Err() == nil && (waiting.Err() != nil || connect.CodeOf(err) == connect.CodeDeadlineExceeded) {
		return out.afterWait(ctx)
	}
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	return nil, fmt.Errorf("execution %s was started, but following it failed: %w", e.Id, err)
}

// writeRecord sends raw output to the stream that it came from.
func (a *app) writeRecord(r *skerryv1.LogRecord) error {
	to := a.stdout
	if r.Stream == "stderr" {
		to = a.stderr
	}
	_, err := to.Write(r.Data)
	if errors.Is(err, os.ErrClosed) || errors.Is(err, syscall.EPIPE) {
		return &exitError{code: exitOwnError, err: errors.New("output closed")}
	}
	return err
}
