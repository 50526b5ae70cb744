package execution

import (
	"log/slog"

	"skerry.internal/internal/api/wants"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/exec/ranks"
	"skerry.internal/runnerd/internal/exec/supervised"
	"skerry.internal/runnerd/internal/instance/instancecmd"
	"skerry.internal/runnerd/workspace"
)

// newExecution returns an execution with its plan.
func (e *Engine) newExecution(w *workspace.Workspace, record *skerryv1.Execution, l Launch) *live.Execution {
	x := live.New(w, record, l)
	x.Process = supervised.New(supervised.Config{Sandbox: commandSandbox{x, e.launcher, e.workspaces}, Log: e.log, Name: slog.String("execution", x.ID), Step: e.step})
	x.Plan = e.planOf(x)
	return x
}

// planOf decides what depends on an execution's kind. No other file of the engine looks at that.
func (e *Engine) planOf(x *live.Execution) live.Plan {
	l := &x.Launch
	queue := live.NewQueue(x, e.slots, e.launcher, e.step)
	files := live.WorkspaceFiles{Execution: x, FreeSlot: queue.FreeSlot, Failures: e.metrics.commitFailures, Log: e.log}
	starter := &sandboxStarter{x: x, pool: e.pool, launches: e.metrics.launches, suspectHost: e.cfg.LaunchFailed}
	hints := &commandHints{x: x, others: e.live}
	p := live.Plan{Gate: queue, Starter: starter, Files: files, Group: live.Alone, Launch: func() Launch { return *l }, Hint: hints.of}
	p.Wants = wantsOf(l)
	if l.Job != nil { // it may also be a rank
		p.Hint = jobHint
	}
	switch {
	case l.Instance != nil:
		return instancecmd.Plan(x, p, queue, files, e.Instances.BeforeCommit)
	case l.Rank != nil:
		hints.sharesVolumes = l.Rank.Index == 0 && l.Rank.Size > 1 && len(l.Attachments.Volumes) > 0
		return ranks.Plan(x, p, queue, files, e.Gangs)
	case l.Build != nil:
		p.Files, p.Hint, p.Mounts = revisionFiles{files, l.Build}, noHint, l.Build.Tools
	case l.Job == nil && l.Devices == nil:
		starter.pooled = true
	}
	return p
}

// wantsOf returns "" for a command that its instance starts, which takes nothing from the runner.
func wantsOf(l *Launch) string {
	if l.Instance != nil && l.Devices == nil {
		return ""
	}
	var chips, nodes uint32
	if l.Devices != nil {
		chips = uint32(l.Devices.Count)
	}
	if l.Rank != nil {
		nodes = uint32(l.Rank.Size)
	}
	return wants.Of(chips, nodes, l.Resources.CPUs, uint64(l.Resources.Memory))
}

// emulatedAtAcceptance returns the architecture of an emulated instance. A command's own image is resolved later.
func emulatedAtAcceptance(l Launch) string {
	if l.Instance == nil {
		return ""
	}
	return l.Instance.Emulated
}
