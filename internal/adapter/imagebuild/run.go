package imagebuild

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/base/lazyre"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// ScriptPath is where a command finds its Script. Snapshots do not include it.
const ScriptPath = "/dev/shm/.skerry-step"

// maxArgument is the API's limit.
const maxArgument = 16 << 10

// Command is a step that runs a program in the working directory.
type Command struct {
	Argv []string
	// Script is written to ScriptPath, unless it is empty.
	Script string
	// Env has NAME=VALUE pairs for this step only. They take precedence over the stage's.
	Env []string
	// User and Dir replace the stage's, unless they are empty.
	User, Dir string
	// Offline withholds the network.
	Offline bool
	Mounts  []Mount
	// SecretEnv has variables whose values are stored nowhere. The cache depends on SecretIDs instead.
	SecretEnv map[string]string
	SecretIDs []string
}

// ShellCommand returns the command that passes text to a shell, such as sh -c.
func ShellCommand(shell []string, text string) Command {
	if len(text) > maxArgument {
		return Command{Argv: append(slices.Clone(shell), ". "+ScriptPath), Script: text}
	}
	return Command{Argv: append(slices.Clone(shell), text)}
}

// Run runs a command, and fails unless it exits with 0.
func (s *Stage) Run(ctx context.Context, c Command) error {
	if len(c.Argv) == 0 {
		return errors.New("the command is empty")
	}
	options := &skerryv1.RunOptions{User: cmp.Or(c.User, s.Config.User), Cwd: cmp.Or(c.Dir, s.absolute(".")), TimeoutS: s.builder.TimeoutS, WaitMs: new(uint32(0))}
	t := step{inputs: []any{"run", c.Argv, c.Script, c.Offline, options.User, options.Cwd}, env: WithVariables(nil, slices.Concat(s.Config.Env, c.Env))}
	if len(c.Mounts)+len(c.SecretIDs) > 0 {
		if err := s.flush(ctx); err != nil { // a mount can cover the working directory
			return err
		}
		t.inputs = []any{t.inputs, c.Mounts, c.SecretIDs, slices.Sorted(maps.Keys(c.SecretEnv))}
		t.mounts, options.Env = c.Mounts, c.SecretEnv
	}
	if s.builder.DockerDefaults {
		t.inputs = []any{t.inputs, "plain variables"}
	}
	if len(s.builder.Hosts) > 0 {
		t.inputs = []any{t.inputs, s.builder.Hosts}
	}
	if c.Offline {
		t.network = skerryv1.NetworkNone
	}
	t.change = func(ctx context.Context, m machine) error {
		if c.Dir == "" && options.Cwd != "/" { // the base image may lack it, or a step may have removed it
			if err := m.makeDirectories(ctx, []directory{{Path: options.Cwd}}); err != nil {
				return err
			}
		}
		if c.Script != "" {
			if _, err := m.Write(ctx, &skerryv1.WriteInstanceFileRequest{Path: ScriptPath, Mode: 0o755}, strings.NewReader(c.Script)); err != nil {
				return err
			}
		}
		options.Instance, options.IdempotencyKey = m.Instance, "build."+rand.Text()
		var said tail
		err := s.builder.run(ctx, &skerryv1.RunCommandRequest{Program: c.Argv[0], Args: c.Argv[1:], Options: options}, &said)
		if err == nil || ctx.Err() != nil || m.network != skerryv1.NetworkNone || !networkFailure().Match(said) {
			return err
		}
		if c.Offline {
			return fmt.Errorf("%w; the step had no network, because it has --network=none", err)
		}
		return fmt.Errorf("%w; the step had no network; name a network policy with --network", err)
	}
	return s.apply(ctx, t)
}

// networkFailure matches what common programs print when they cannot reach a host.
var networkFailure = lazyre.New(`(?i)connection refused|network is unreachable|(could not|couldn't|unable to|failed to) (resolve|connect|fetch)|failure resolving|` +
	`name resolution|name or service not known|no such host|bad address|dns error|EAI_AGAIN|ENOTFOUND|ECONNREFUSED|CondaHTTPError|from versions: none`)

// tail is the end of a command's output.
type tail []byte

func (t *tail) add(data []byte) {
	const kept = 16 << 10
	*t = append(*t, data...)
	*t = (*t)[max(0, len(*t)-kept):]
}

func (b *Builder) run(ctx context.Context, req *skerryv1.RunCommandRequest, said *tail) error {
	res, err := call(ctx, b, skerryv1connect.NewExecutionServiceClient(b.API.Connection()).RunCommand, req)
	if err != nil {
		return err
	}
	e, err := b.API.FollowLogs(ctx, &skerryv1.FollowExecutionLogsRequest{ExecutionId: res.Msg.Execution.GetId()}, func(page *skerryv1.FollowExecutionLogsResponse) error {
		if page.DroppedBytes > 0 {
			b.Report(fmt.Sprintf("%d bytes of output are no longer kept", page.DroppedBytes))
		}
		for _, r := range page.Records {
			said.add(r.Data)
			out := b.Output
			if r.Stream == "stderr" && b.Stderr != nil {
				out = b.Stderr
			}
			if _, err := out.Write(r.Data); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil || e.GetState() == skerryv1.StateCompleted {
		return err
	}
	v := e.GetVerdict()
	if v.GetKind() == skerryv1.VerdictExited {
		if fault := instanceio.FaultOfVerdict(v); fault != nil {
			return fault
		}
		return &ExitError{e}
	}
	return fmt.Errorf("the command ended as %s (execution %s)", strings.TrimSuffix(v.GetKind()+": "+cmp.Or(v.GetDetail(), v.GetSignal()), ": "), e.GetId())
}

// ExitError reports a step's command that exited with a code other than 0.
type ExitError struct{ Execution *skerryv1.Execution }

func (e *ExitError) Error() string {
	return fmt.Sprintf("the command exited with code %d (execution %s)", e.Execution.Verdict.GetExitCode(), e.Execution.Id)
}
