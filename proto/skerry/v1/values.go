// Package skerryv1 is the API: generated messages and, in this file, the words
// that their string fields take.
package skerryv1

// States of an execution.
const (
	StateQueued    = "queued"
	StateRunning   = "running"
	StateCompleted = "completed"
	StateFailed    = "failed"
	StateCancelled = "cancelled"
	StateUnknown   = "unknown"
)

// States of a job, beside those of its execution.
const (
	JobSucceeded   = "succeeded"
	JobInterrupted = "interrupted"
)

// Kinds of a verdict.
const (
	VerdictExited        = "exited"
	VerdictSignaled      = "signaled"
	VerdictTimedOut      = "timed_out"
	VerdictCancelled     = "cancelled"
	VerdictOOMKilled     = "oom_killed"
	VerdictQuotaExceeded = "quota_exceeded"
	VerdictStartFailed   = "start_failed"
	VerdictLost          = "lost"
)

// States of a workspace and of a runner.
const (
	WorkspaceReady       = "ready"
	WorkspaceNeedsRepair = "needs_repair"
	WorkspaceRestoring   = "restoring"
	WorkspaceFenced      = "fenced"
	// As coordinators list those that no call reaches.
	WorkspaceUnreachable = "unreachable"
	WorkspaceLost        = "lost"

	RunnerUp   = "up"
	RunnerDown = "down"
)

// What a runner may get, beside its state: empty is everything.
const (
	// RunnerCordoned: no new workspaces.
	RunnerCordoned = "cordoned"
	// RunnerDraining: no new executions either; what runs is being waited for.
	RunnerDraining = "draining"
	RunnerDrained  = "drained"
)

// States of a transfer and outcomes of its files, beside those of an execution.
const (
	StatePartial = "partial"
	FilePending  = "pending"
	FileCopying  = "copying"
)

// DeviceNPU is the kind of DeviceCount that counts accelerator chips of all makes.
const DeviceNPU = "npu"

// What a different file at a transfer's target means.
const (
	ConflictReject    = "reject"
	ConflictOverwrite = "overwrite"
)

// Routes of a transfer's content.
const (
	RouteLocal  = "local"
	RouteDirect = "direct"
	RouteRelay  = "relay"
)

// Policies of replication.
const (
	ReplicateNone     = "none"
	ReplicateOnCommit = "on_commit"
	ReplicateInterval = "interval"
)

// Ways to show a version of an artifact.
const (
	PreviewText      = "text"
	PreviewMarkdown  = "markdown"
	PreviewTable     = "table"
	PreviewImage     = "image"
	PreviewPDF       = "pdf"
	PreviewNotebook  = "notebook"
	PreviewStructure = "structure"
	PreviewBinary    = "binary"
	PreviewDirectory = "directory"
)

// States of a version of an artifact.
const (
	ArtifactAvailable   = "available"
	ArtifactUnreachable = "unreachable"
	ArtifactLost        = "lost"
	ArtifactDamaged     = "damaged"
)

// States of a branch.
const (
	BranchAway = "away"
	BranchKept = "kept"
	// BranchLost is a branch that its runner no longer has.
	BranchLost = "lost"
)

// Roles of a token.
const (
	RoleAgent  = "agent"
	RoleAdmin  = "admin"
	RoleRunner = "runner"
)

// Permissions of an agent's token. Files is the base, which every token has.
const (
	PermissionFiles        = "files"
	PermissionShell        = "shell"
	PermissionEnvironments = "environments"
	PermissionNPU          = "npu"
	PermissionTransfer     = "transfer"
)

// Headers that a coordinator sets on calls that it routes to a runner.
const (
	HeaderAgent     = "Skerry-Agent"
	HeaderWorkspace = "Skerry-Workspace"
	HeaderEpoch     = "Skerry-Epoch"
	// HeaderFamily is the agent at the top of the agent's parents, or the agent itself:
	// what is shared out among agents is shared out among families.
	HeaderFamily = "Skerry-Family"
	// HeaderProject is the agent's project. It is empty if the agent has none.
	HeaderProject = "Skerry-Project"
	// HeaderOnlyKnown, when set, is why nothing new may be started: the schedule of
	// the runner. A repeat of an idempotency key is answered all the same.
	HeaderOnlyKnown = "Skerry-Only-Known"
	// HeaderRole is the role of the caller's token.
	HeaderRole = "Skerry-Role"
	// HeaderNetworks has the network policies that the caller's token may name,
	// separated by commas; AllNetworks stands for all of them.
	HeaderNetworks = "Skerry-Network-Policies"
	// HeaderReceiver names the runner that reads through a coordinator, which
	// vouches for it; HeaderSource, set by that runner, whom it reads from.
	HeaderReceiver = "Skerry-Peer-Receiver"
	HeaderSource   = "Skerry-Peer-Source"
)

// NetworkNone is the network policy that every runner has: no network.
const NetworkNone = "none"

// AllNetworks in HeaderNetworks is all policies of the runner.
const AllNetworks = "*"

// TransferEnded reports whether a transfer in this state has ended. An unknown
// one counts as ended, though it may still resolve to the truth.
func TransferEnded(state string) bool { return state == StatePartial || Terminal(state) }

// Terminal reports whether an execution in this state has ended. An unknown
// one counts as ended, though it may still resolve to the truth.
func Terminal(state string) bool {
	switch state {
	case StateCompleted, StateFailed, StateCancelled, StateUnknown:
		return true
	}
	return false
}

// Outline is what an admin sees of another agent's execution: whose it is, where,
// since when and with which chips, and nothing that tells what it does.
func Outline(e *Execution) *Execution {
	return &Execution{Id: e.GetId(), Agent: e.GetAgent(), Runner: e.GetRunner(), Workspace: e.GetWorkspace(), State: e.GetState(), Tier: e.GetTier(), Backend: e.GetBackend(),
		Times: e.GetTimes(), QueuePosition: e.GetQueuePosition(), WaitingFor: e.GetWaitingFor(), Devices: e.GetDevices(), RankOf: e.GetRankOf(),
		WaitPosition: e.GetWaitPosition(), Wants: e.GetWants()}
}

// Kinds of ExpectedCopy.
const (
	CopyWorkspace = "workspace"
	CopyBranch    = "branch"
	CopyReplica   = "replica"
)

// Further kinds of a DamagedCopy.
const (
	CopyFork     = "fork"
	CopyArtifact = "artifact"
	CopyImage    = "image"
	CopyOther    = "other"
)

// AllProjects in Volume.Projects admits every agent.
const AllProjects = "*"

// APILevel is the generation of request fields that the last release's runners understand.
// Later levels are declared with the fields; see RequestOption.
// Level 1 adds images, concurrency, live reads, resources, volumes and forks.
// Level 2 adds shell modes, encodings, media and skip_ignored.
// Level 3 adds skills and network filters.
// Level 4 adds instances, images and gangs.
// Level 5 adds groups, main processes, named volumes, build records and layer trees.
// Level 6 adds bind grants, the options of containers, handovers, recipes and the history.
// Level 7 adds host ports, platforms, image mounts, process 1 and changes of limits and networks.
// Level 8 adds visits, chains, directory artifacts and exports of incomplete images.
const APILevel = 8

// Values of RunOptions.ShellMode.
const (
	ShellStrict = "strict"
	ShellPlain  = "plain"
)

// HeaderDefaulted lists, separated by commas, the options that the coordinator took
// from the agent's defaults. They are not part of a request's identity.
const HeaderDefaulted = "Skerry-Defaulted"

// MaxNodes is the largest gang.
const MaxNodes = 256

// HeadLost is why the other ranks of a gang are cancelled when no coordinator can reach rank 0.
const HeadLost = "the runner of rank 0 was lost"

// NoSnapshot is the snapshot of a gang whose workspace has no commit.
const NoSnapshot = "none"

// HeaderCaller has the id of the caller's token, followed by DelegatedCaller if a tool worker acts for it.
const (
	HeaderCaller    = "Skerry-Caller"
	DelegatedCaller = ",delegated"
)

// HostsOf returns the hosts of all ranks of a gang that has started. It returns nil before that, and once all run.
func HostsOf(g *Gang) (hosts []*RankHost) {
	for _, m := range g.GetMembers() {
		if !g.GetStarted() || m.GetHost() == nil {
			return nil
		}
		hosts = append(hosts, m.GetHost())
	}
	return hosts
}

// RecipeNone is the state of a version's recipe if it has none.
const RecipeNone = "none"

// Outcomes of a Rerun.
const (
	RerunSame         = "same"
	RerunDifferent    = "different"
	RerunMissing      = "missing"
	RerunFailed       = "failed"
	RerunInconclusive = "inconclusive"
)
