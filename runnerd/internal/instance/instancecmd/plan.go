// Package instancecmd has what differs for an execution that runs in an instance. The instance's
// init starts it, unless it has devices, which need a second sandbox on the same files.
package instancecmd

import (
	"context"
	"hash/crc32"

	"skerry.internal/internal/api/ending"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/hint"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox/supervisor"
)

// BeforeCommit gives the files that an instance wrote to its workspace's owner.
type BeforeCommit func(ctx context.Context, instance string) error

// pidLimit is above the ids that Linux gives out.
const pidLimit = 1 << 22

// Plan turns the ordinary plan of x, which has queue and files, into that of a command in an instance.
func Plan(x *live.Execution, p live.Plan, queue *live.Queue, files live.WorkspaceFiles, before BeforeCommit) live.Plan {
	p.Gate, p.RunsIn = gate{queue}, x.Launch.Instance.ID
	p.Files = mountedFiles{files, before}
	if x.Workspace == nil {
		p.Files = noFiles{}
	}
	if x.Launch.Instance.Sandbox != nil {
		p.Starter, p.Hint = secondSandbox{p.Starter, x.Launch.Instance.Main}, hints{x}.of
		p.PID = pidLimit + crc32.ChecksumIEEE([]byte(x.ID))>>2
		return p
	}
	p.Starter, p.Hint, p.Served = served{&x.Launch}, hints{x}.ofServed, true
	return p
}

// gate skips the workspace's queue. The instance already has its place there, so its commands
// must not wait for a writer that waits for it.
type gate struct{ *live.Queue }

func (g gate) Enqueue(bool) error {
	g.Use(workspace.FreeTicket())
	return nil
}

// mountedFiles are the workspace that the instance mounts.
type mountedFiles struct {
	live.WorkspaceFiles
	before BeforeCommit
}

func (f mountedFiles) Commit(ctx context.Context, exit supervisor.Exit) (workspace.Committed, bool) {
	id := f.Execution.Launch.Instance.ID
	if err := f.before(ctx, id); err != nil {
		f.Log.WarnContext(ctx, "an instance's files in the workspace keep their owners", "instance", id, "err", err)
	}
	return f.WorkspaceFiles.Commit(ctx, exit)
}

type noFiles struct{}

func (noFiles) Lock(context.Context) (unlock func(), ok bool) { return func() {}, true }

func (noFiles) Commit(context.Context, supervisor.Exit) (workspace.Committed, bool) {
	return workspace.Committed{}, true
}

type hints struct{ x *live.Execution }

func (h hints) of(_ context.Context, end live.Ending) string {
	if text, decided := end.SandboxHint(); decided {
		return text
	}
	in, run := h.x.Launch.Instance, end.Run(h.x)
	run.OneID, run.Environment = in.OneID, in.HasEnvironment
	return hint.InInstance(run, in.HostSystem)
}

func (h hints) ofServed(ctx context.Context, end live.Ending) string {
	if end.Verdict.Kind == skerryv1.VerdictOOMKilled && end.Verdict.Cause != ending.HostMemory {
		return "the instance reached its memory limit; end some of its processes, remove files from /dev/shm, or start one with more memory"
	}
	return h.of(ctx, end)
}
