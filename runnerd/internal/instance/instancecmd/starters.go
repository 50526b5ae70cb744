package instancecmd

import (
	"context"
	"maps"
	"os"
	"slices"

	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/sandbox/supervisor"
)

// served hands a command to the instance's supervisor.
type served struct{ launch *live.Launch }

func (s served) Spawn(ctx context.Context, dir string, spec supervisor.Spec) (*supervisor.Handle, error) {
	l, in := s.launch, s.launch.Instance
	spec.Command = &supervisor.Command{Args: l.Argv, Shell: in.Shell, Cwd: l.Cwd, User: in.User, KillRest: l.KillOnExit, ReportPID: true}
	spec.Main, spec.Command.ConfirmExec = in.Main, in.Main != nil
	for _, name := range slices.Sorted(maps.Keys(l.Env)) {
		spec.Command.Env = append(spec.Command.Env, name+"="+l.Env[name])
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	return supervisor.OpenInstance(in.Dir).Start(ctx, dir, spec)
}

func (served) StartFailed(exit supervisor.Exit) supervisor.Exit {
	if exit.Cause == exitcause.NoSupervisor {
		exit.Cause, exit.Detail = exitcause.InstanceStopped, "the instance stopped before the command started"
	}
	return exit
}

func (served) Recorded(context.Context) {}

// secondSandbox does not blame the host for a failed start, which the instance's own files can cause.
type secondSandbox struct {
	live.Starter
	main *supervisor.MainStop // or nil
}

func (s secondSandbox) Spawn(ctx context.Context, dir string, spec supervisor.Spec) (*supervisor.Handle, error) {
	if s.main != nil {
		spec.Main, spec.Command.ReportPID = s.main, true
	}
	return s.Starter.Spawn(ctx, dir, spec)
}

func (secondSandbox) StartFailed(exit supervisor.Exit) supervisor.Exit { return exit }
