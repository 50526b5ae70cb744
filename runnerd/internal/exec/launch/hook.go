package launch

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path"
	"slices"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox"
)

// A hook manages one resource of a sandbox. It sets only the phases that it needs.
// An *execution.RefusedError reaches the agent; other errors are only logged.
type hook struct {
	// acquire waits for the resource, before the execution takes a slot.
	acquire func(context.Context, *skerryv1.Execution, execution.Launch) error
	// waitingFor describes what acquire waits for, or returns "".
	waitingFor func(id string) string
	// prepare runs once, before the first apply.
	prepare func(context.Context, *request) error
	// await runs before each apply. It waits for what a daemon that has just started does not know yet, and fails only if its context ends.
	await func(context.Context, *request) error
	// apply adds the resource to the policy. It runs again when containerd creates
	// the sandbox, possibly in a later daemon, and must give the same result.
	apply func(*request, *sandbox.Policy) error
	// complete runs once, when the policy has everything else.
	complete func(context.Context, *request, *sandbox.Policy) error
	// resume restores the daemon's state for a sandbox that an earlier daemon started.
	resume func(*request) error
	// release frees the resource. It also runs for sandboxes that never had it.
	release func(id string)
	// sweep removes what a killed daemon left of sandboxes that are not live.
	sweep func(live func(id string) bool) error
}

// listedHook is a hook with the kinds that get it. waitingFor, release and sweep know only an ID, so they run for all kinds.
type listedHook struct {
	kinds kinds
	hook
}

// hooks lists the resources. Every phase runs in this order.
func hooks(c Config) []listedHook {
	image := imageHook(c.Images, c.Log)
	if c.ImageStore != nil && c.Host.Backend() == sandbox.Bubblewrap {
		image = storedImageHook(c.ImageStore)
	}
	return []listedHook{
		{everyKind, image}, // first, so that no device is idle during a download
		{instance, instanceHook()},
		{secondSandbox, secondSandboxHook()},
		{onInstanceRoot, instanceRootHook()},
		{gangRank, rankEnvironmentHook(c)},
		{everyKind, environmentHook(c)},
		{buildStep, buildHook(c)},
		{everyKind, toolHook(c.ToolProgram)},
		{toolWorker, grantHook(c.Host)},
		{everyKind, deviceHook(c.Devices, c.Host)},
		{inWorkspace | secondSandbox, cpuHook(c.CPUs)}, // after the devices; workers and instances are mostly idle
		{instance, driverFilesHook(c.Devices, c.Host, c.Log)},
		{instance, leaseSocketHook(c.Leases)},
		{instance, leaseFilesHook(leaseDir)}, // after the devices, whose PATH it extends
		{secondSandbox, leaseFilesHook(ownDir)},
		{operatorJob, jobHook(c.DataDir, c.Log)},
		{everyKind, identityHook(c.Accounts)}, // after the environment, which it makes readable
		{everyKind, volumeHook(c.Accounts, c.Log)},
		{onInstanceRoot, volumePartHook(c.Accounts, c.Log)},
		{onInstanceRoot, emulatorHook(c.ImageStore)},
		{onInstanceRoot, imageMountHook(c.ImageStore)},
		{onInstanceRoot, bindHook(c.Binds, c.Accounts)},
		{everyKind, skillHook(c.Host)},
		{everyKind, joinHook(c.ExecutionDir)},
		{everyKind, homeHook()},
		{everyKind, networkHook(c.Gateway)},
		{everyKind, routerHook(c)},
		{onInstanceRoot, memberHook()}, // after the router, whose link it completes
		{gangRank, rankHook()},
		{gangRank, rayTokenHook()},
		{everyKind, generatedHook(c.DataDir, c.Log)},
	}
}

// request describes one sandbox to the hooks.
type request struct {
	execution.Launch
	id       string
	plan     plan
	settings Settings
	// files is the host directory that becomes /workspace, and dir is the supervisor's.
	files, dir string
	// agent is the agent's host identity. owner owns the files, and differs if the
	// project has a host user. Both are negative if the daemon is not root.
	agent, owner user
	// At most one of workspace and worker is set. An instance may have neither.
	workspace *workspace.Workspace
	worker    *Worker
}

type user struct{ uid, gid int }

// gatewayGroup is the host group that may reach the gateway's socket.
func (r *request) gatewayGroup() int {
	if r.agent.uid < 0 {
		return os.Getgid()
	}
	return r.agent.gid
}

// policy returns the part of the policy that needs no hook.
func (r *request) policy() sandbox.Policy {
	p := r.settings.Base
	p.Workspace, p.Cwd = r.files, path.Join(sandbox.WorkspaceDir, r.Cwd)
	p.Args, p.Env, p.Family = r.Argv, r.Env, r.Resources.Family
	p.ReadOnly = slices.Clone(p.ReadOnly)
	p.Limits.CPUs = cmp.Or(r.Resources.CPUs, p.Limits.CPUs)
	p.Limits.MemoryBytes = cmp.Or(r.Resources.Memory, p.Limits.MemoryBytes)
	p.MemoryRequested = r.Resources.Memory > 0
	p.ShmBytes = cmp.Or(r.Resources.Shm, p.ShmBytes)
	if r.Devices != nil { // launchers start one process per chip
		p.Workers = r.Devices.Count
	}
	return p
}

func refuse(format string, args ...any) error {
	return &execution.RefusedError{Detail: fmt.Sprintf(format, args...)}
}
