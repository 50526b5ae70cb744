package state

import (
	"cmp"

	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// HighestCommand is the highest command version that this program can apply.
const HighestCommand = 6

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
)

// CommandVersion is the version of the cluster from which on a command may be
// put into the log. Operations of the cluster itself are of version 1, since
// whoever is a member of one knows them: they are needed to raise the version.
func CommandVersion(cmd *raftlogv1.Command) uint32 {
	if t := cmd.GetCreateJoinToken().GetToken(); t.GetMaxUses() != 0 || t.GetNamePattern() != "" {
		return multiUseVersion
	}
	if len(cmp.Or(cmd.GetMintToken(), cmd.GetForkAgent().GetMint()).GetToken().GetPolicy()) > 0 {
		return toolVersion
	}
	if cmd.GetScheduleRunner().GetDrain().GetMigration() != nil {
		return reclaimVersion
	}
	if cmd.GetRegisterRunner().GetStorageOnly() {
		return poolVersion
	}
	switch cmd.GetOp().(type) {
	case *raftlogv1.Command_InitCluster, *raftlogv1.Command_RegisterRunner, *raftlogv1.Command_SetRunnerState,
		*raftlogv1.Command_CreateToken, *raftlogv1.Command_RevokeToken, *raftlogv1.Command_AssignWorkspace,
		*raftlogv1.Command_UpdateHeads,
		*raftlogv1.Command_PutMember, *raftlogv1.Command_RemoveMember, *raftlogv1.Command_RaiseVersion:
		return 1
	case *raftlogv1.Command_InitAuthority, *raftlogv1.Command_AdvanceAuthority, *raftlogv1.Command_CreateJoinToken,
		*raftlogv1.Command_RevokeJoinToken, *raftlogv1.Command_IssueCertificate, *raftlogv1.Command_DenyMember, *raftlogv1.Command_MintToken,
		*raftlogv1.Command_PruneTokens, *raftlogv1.Command_ArchiveAgent, *raftlogv1.Command_ScheduleRunner, *raftlogv1.Command_RemoveRunner,
		*raftlogv1.Command_CreateTimer, *raftlogv1.Command_CancelTimer, *raftlogv1.Command_FireTimers, *raftlogv1.Command_RecordEnds,
		*raftlogv1.Command_AckInbox, *raftlogv1.Command_CreateTransfer, *raftlogv1.Command_UpdateTransfer, *raftlogv1.Command_CancelTransfer,
		*raftlogv1.Command_AddGrantKey, *raftlogv1.Command_SetReplication, *raftlogv1.Command_SetReplica, *raftlogv1.Command_ReassignWorkspace,
		*raftlogv1.Command_EndRestore, *raftlogv1.Command_UpdateBranches:
		return scopedVersion
	case *raftlogv1.Command_DeclareArtifact, *raftlogv1.Command_DeleteArtifact, *raftlogv1.Command_UpdateArtifactCopies:
		return artifactVersion
	case *raftlogv1.Command_RecordUsage:
		return UsageVersion
	case *raftlogv1.Command_RecordStore, *raftlogv1.Command_RemoveWorkspace:
		return recoveryVersion
	case *raftlogv1.Command_ForkAgent, *raftlogv1.Command_SetAgentDefaults:
		return forkVersion
	case *raftlogv1.Command_PutRecord, *raftlogv1.Command_PostNotice:
		return toolVersion
	case *raftlogv1.Command_ScheduleDeletion, *raftlogv1.Command_UndoDeletion, *raftlogv1.Command_ExecuteDeletion, *raftlogv1.Command_ConfirmErasure:
		return reclaimVersion
	case *raftlogv1.Command_PutPool, *raftlogv1.Command_DeletePool, *raftlogv1.Command_CreatePilot, *raftlogv1.Command_EndPilot,
		*raftlogv1.Command_RemovePilot, *raftlogv1.Command_DropBranch:
		return poolVersion
	default:
		return HighestCommand
	}
}

// ActiveVersion is the highest version of commands that all voters can apply.
func (r Reader) ActiveVersion() uint32 { return max(1, r.Cluster().GetCommandVersion()) }

func (p processor) raiseVersion(op *raftlogv1.RaiseVersion) *raftlogv1.Answer {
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
