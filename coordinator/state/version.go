package state

import (
	"cmp"
	"slices"

	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// HighestCommand is the highest command version that this program can apply.
const HighestCommand = 13

// Versions of the cluster from which on commands mean more than before.
const (
	// scopedVersion has all operations but those of version 1.
	scopedVersion = 2
	// familyVersion bounds the agents below one together.
	familyVersion = 3
	// artifactVersion has artifacts.
	artifactVersion = 4
	// recoveryVersion has store checks, handovers and environments that move.
	recoveryVersion = 5
	// multiUseVersion has join tokens with a use count or a name pattern.
	multiUseVersion = 5
	// forkVersion has forks and agents' defaults.
	forkVersion = 5
	// EnvironmentEndVersion has inbox entries for environment changes.
	EnvironmentEndVersion = 5
	// toolVersion has records, notices and tool policies.
	toolVersion = 6
	// reclaimVersion has deletions, sizes of heads and drains that migrate.
	reclaimVersion = 6
	// poolVersion has pools, pilots and storage runners.
	poolVersion = 6
	// InstanceVersion has completions and purges on runners where an agent has no workspace.
	InstanceVersion = 7
	// groupVersion has pilots that share a job.
	groupVersion = 7
	// movedInstanceVersion has instances that move, and the holdings of runners that are down.
	movedInstanceVersion = 8
	// poolProjectVersion has pools for some projects. An older leader would let everybody use them.
	poolProjectVersion = 9
	// recipeVersion has recipes and the forks that rerun them.
	recipeVersion = 9
	// foundEpochVersion moves a workspace past the epoch of the copy that its runner reported.
	foundEpochVersion = 9
	// redeclareVersion lets a new artifact version follow a lost one with the same bytes.
	redeclareVersion = 9
	// visitVersion has workspaces that visit permanent runners.
	visitVersion = 10
	// imageNameVersion has the names of images.
	imageNameVersion = 11
	// chainVersion has reruns from the sources, and shared chains.
	chainVersion = 12
	// backupVersion has workspaces that continue from a backup.
	backupVersion = 12
	// downRunnerVersion records the chips and groups of runners that are down, and amends drains that have ended.
	// From this version on, no leader sends a start to a runner that is recorded as down.
	downRunnerVersion = 13
	// rerunStartVersion stores the start of a plain rerun, and its refusal.
	rerunStartVersion = 13
	// settleVersion lets the runner that a workspace visits become its home.
	settleVersion = 13
	// uidVersion gives each agent one host UID on all runners.
	uidVersion = 13
	// visitLossVersion returns a workspace to its home if the visited runner loses it, and reports what a restore has lost.
	visitLossVersion = 13
	// ArtifactHomeVersion lets an artifact version record a visiting workspace's home, which does not have its bytes yet.
	ArtifactHomeVersion = 13
)

// CommandVersion is the version of the cluster from which on a command may be
// put into the log. Operations of the cluster itself are of version 1, since
// whoever is a member of one knows them: they are needed to raise the version.
func CommandVersion(cmd *raftlogv1.Command) uint32 {
	// These fields are newer than their commands.
	if describesDownRunner(cmd.GetSetRunnerState()) || cmd.GetScheduleRunner().GetAfterDrain() {
		return downRunnerVersion
	}
	if len(cmd.GetForkAgent().GetRerun().GetStart()) > 0 {
		return rerunStartVersion
	}
	if cmd.GetReassignWorkspace().GetSettle() {
		return settleVersion
	}
	if cmd.GetChangeRecipe().GetWithChain() || len(cmd.GetForkAgent().GetRerun().GetProgress()) > 0 {
		return chainVersion
	}
	if cmd.GetReassignWorkspace().GetBackup() != nil {
		return backupVersion
	}
	if cmd.GetReassignWorkspace().GetVisit() || cmd.GetForkAgent().GetWorkspace().GetStays() {
		return visitVersion
	}
	if cmd.GetForkAgent().GetRerun() != nil {
		return recipeVersion
	}
	if t := cmd.GetCreateJoinToken().GetToken(); t.GetMaxUses() != 0 || t.GetNamePattern() != "" {
		return multiUseVersion
	}
	if len(cmp.Or(cmd.GetMintToken(), cmd.GetForkAgent().GetMint()).GetToken().GetPolicy()) > 0 {
		return toolVersion
	}
	if cmd.GetSetRunnerState().GetHoldings() != nil {
		return movedInstanceVersion
	}
	if cmd.GetScheduleRunner().GetDrain().GetMigration() != nil {
		return reclaimVersion
	}
	if cmd.GetRegisterRunner().GetStorageOnly() {
		return poolVersion
	}
	if len(cmd.GetExecuteDeletion().GetInstanceRunners()) > 0 || slices.ContainsFunc(cmd.GetRecordEnds().GetEnds(), (*raftlogv1.End).GetGuest) {
		return InstanceVersion
	}
	if len(cmd.GetCreatePilot().GetOthers()) > 0 {
		return groupVersion
	}
	if pool := cmd.GetPutPool(); pool != nil && len(PoolSpec(pool).GetProjects()) > 0 {
		return poolProjectVersion
	}
	if c, op := commandOf(cmd); op != nil {
		return c.version
	}
	return HighestCommand
}

func describesDownRunner(op *raftlogv1.SetRunnerState) bool {
	hasGroups := slices.ContainsFunc(op.GetHoldings().GetAgents(), func(h *raftlogv1.Holding) bool {
		return h.GetGroupsKnown() || len(h.GetGroupHashes()) > 0
	})
	hasChips := op != nil && op.Chips != nil
	return hasGroups || hasChips || op.GetVolumes() != nil
}

// DescribesDownRunners reports whether the cluster has downRunnerVersion.
func (r Reader) DescribesDownRunners() bool { return r.ActiveVersion() >= downRunnerVersion }

// ActiveVersion is the highest version of commands that all voters can apply.
func (r Reader) ActiveVersion() uint32 { return max(1, r.Cluster().GetCommandVersion()) }

func (p processor) raiseVersion(_ *raftlogv1.Command, op *raftlogv1.RaiseVersion) *raftlogv1.Answer {
	header := p.cluster()
	if op.GetVersion() == 0 {
		return refuse(problem.InvalidArgument, "version", "version is 0")
	}
	if op.GetVersion() > max(1, header.GetCommandVersion()) {
		header.CommandVersion = op.GetVersion()
		p.putCluster(header)
	}
	return &raftlogv1.Answer{Result: &raftlogv1.Answer_Cluster{Cluster: header}}
}
