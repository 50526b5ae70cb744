package state

import (
	"reflect"
	"sync"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// commands has a descriptor for each field of Command.op.
var commands = map[protoreflect.Name]command{
	"init_cluster":     since(1, processor.initCluster),
	"register_runner":  since(1, processor.registerRunner),
	"set_runner_state": since(1, processor.setRunnerState),
	"create_token":     since(1, processor.createToken),
	"revoke_token":     since(1, processor.revokeToken),
	"assign_workspace": since(1, processor.assignWorkspace),
	"update_heads":     since(1, processor.updateHeads),
	"put_member":       since(1, processor.putMember),
	"remove_member":    since(1, processor.removeMember),
	"raise_version":    since(1, processor.raiseVersion),

	"init_authority":     since(scopedVersion, processor.initAuthority),
	"advance_authority":  since(scopedVersion, processor.advanceAuthority),
	"create_join_token":  since(scopedVersion, processor.createJoinToken),
	"revoke_join_token":  since(scopedVersion, processor.revokeJoinToken),
	"issue_certificate":  since(scopedVersion, processor.issueCertificate),
	"deny_member":        since(scopedVersion, processor.denyMember),
	"mint_token":         since(scopedVersion, processor.mintToken),
	"prune_tokens":       since(scopedVersion, processor.pruneTokens),
	"archive_agent":      since(scopedVersion, processor.archiveAgent),
	"schedule_runner":    since(scopedVersion, processor.scheduleRunner),
	"remove_runner":      since(scopedVersion, processor.removeRunner),
	"create_timer":       since(scopedVersion, processor.createTimer),
	"cancel_timer":       since(scopedVersion, processor.cancelTimer),
	"fire_timers":        since(scopedVersion, processor.fireTimers),
	"record_ends":        since(scopedVersion, processor.recordEnds),
	"ack_inbox":          since(scopedVersion, processor.ackInbox),
	"create_transfer":    since(scopedVersion, processor.createTransfer),
	"update_transfer":    since(scopedVersion, processor.updateTransfer),
	"cancel_transfer":    since(scopedVersion, processor.cancelTransfer),
	"add_grant_key":      since(scopedVersion, processor.addGrantKey),
	"set_replication":    since(scopedVersion, processor.setReplication),
	"set_replica":        since(scopedVersion, processor.setReplica),
	"reassign_workspace": since(scopedVersion, processor.reassignWorkspace),
	"end_restore":        since(scopedVersion, processor.endRestore),
	"update_branches":    since(scopedVersion, processor.updateBranches),

	"declare_artifact":       since(artifactVersion, processor.declareArtifact),
	"change_recipe":          since(recipeVersion, processor.changeRecipe),
	"advance_rerun":          since(chainVersion, processor.advanceRerun),
	"settle_rerun":           since(rerunStartVersion, processor.settleRerun),
	"forget_rerun":           since(rerunStartVersion, processor.forgetRerun),
	"delete_artifact":        since(artifactVersion, processor.deleteArtifact),
	"update_artifact_copies": since(artifactVersion, processor.updateCopies),

	"record_usage": since(UsageVersion, processor.recordUsage),

	"record_store":     since(recoveryVersion, processor.recordStore),
	"remove_workspace": since(recoveryVersion, processor.removeWorkspace),

	"fork_agent":         since(forkVersion, processor.forkAgent),
	"set_agent_defaults": since(forkVersion, processor.setAgentDefaults),

	"put_record":  since(toolVersion, processor.putRecord),
	"post_notice": since(toolVersion, processor.postNotice),

	"schedule_deletion": since(reclaimVersion, processor.scheduleDeletion),
	"undo_deletion":     since(reclaimVersion, processor.undoDeletion),
	"execute_deletion":  since(reclaimVersion, processor.executeDeletion),
	"confirm_erasure":   since(reclaimVersion, processor.confirmErasure),

	"put_pool":     since(poolVersion, processor.putPool),
	"delete_pool":  since(poolVersion, processor.deletePool),
	"create_pilot": since(poolVersion, processor.createPilot),
	"end_pilot":    since(poolVersion, processor.endPilot),
	"remove_pilot": since(poolVersion, processor.removePilot),
	"drop_branch":  since(poolVersion, processor.dropBranch),

	"move_instance": since(movedInstanceVersion, processor.moveInstance),

	"change_image_names": since(imageNameVersion, processor.changeImageNames),

	"assign_uid": since(uidVersion, processor.assignUID),
}

// command describes an operation of the Raft log.
type command struct {
	// version is the command version that introduced it.
	version uint32
	apply   func(processor, *raftlogv1.Command, proto.Message) *raftlogv1.Answer
}

func since[Op proto.Message](version uint32, apply func(processor, *raftlogv1.Command, Op) *raftlogv1.Answer) command {
	return command{version, func(p processor, cmd *raftlogv1.Command, op proto.Message) *raftlogv1.Answer {
		return apply(p, cmd, op.(Op))
	}}
}

// commandOf returns the descriptor and the operation of cmd. op is nil if this
// version does not know it.
func commandOf(cmd *raftlogv1.Command) (c command, op proto.Message) {
	name, op := unwrap(cmd.GetOp())
	return commands[name], op
}

// unwrap returns the field that is set in Command.op or SnapshotRecord.record, or "" and nil.
// It avoids protoreflect, which would slow Apply by a tenth.
func unwrap(oneof any) (protoreflect.Name, proto.Message) {
	if oneof == nil {
		return "", nil
	}
	return fieldByWrapper()[reflect.TypeOf(oneof)], reflect.ValueOf(oneof).Elem().Field(0).Interface().(proto.Message)
}

func commandOp() protoreflect.OneofDescriptor {
	return (&raftlogv1.Command{}).ProtoReflect().Descriptor().Oneofs().ByName("op")
}

func snapshotRecord() protoreflect.OneofDescriptor {
	return (&raftlogv1.SnapshotRecord{}).ProtoReflect().Descriptor().Oneofs().ByName("record")
}

// fieldByWrapper is lazy, because the CLI links this package.
var fieldByWrapper = sync.OnceValue(func() map[reflect.Type]protoreflect.Name {
	names, cmd, record := map[reflect.Type]protoreflect.Name{}, &raftlogv1.Command{}, &raftlogv1.SnapshotRecord{}
	for i, fields := 0, commandOp().Fields(); i < fields.Len(); i++ {
		cmd.ProtoReflect().Mutable(fields.Get(i))
		names[reflect.TypeOf(cmd.GetOp())] = fields.Get(i).Name()
	}
	for i, fields := 0, snapshotRecord().Fields(); i < fields.Len(); i++ {
		record.ProtoReflect().Mutable(fields.Get(i))
		names[reflect.TypeOf(record.GetRecord())] = fields.Get(i).Name()
	}
	return names
})
