package skerryv1

// Values of Deletion.kind.
const (
	DeletesWorkspace = "workspace"
	DeletesBranch    = "branch"
	DeletesAgent     = "agent"
)

// Values of Deletion.state.
const (
	DeletionDryRun  = "dry_run"
	DeletionPending = "pending"
	DeletionErasing = "erasing"
	DeletionUndone  = "undone"
)

// Values of DeletionItem.kind.
const (
	ItemSnapshot     = "snapshot"
	ItemReplica      = "replica"
	ItemDirectory    = "directory"
	ItemHome         = "home"
	ItemEnvironments = "environments"
	ItemLogs         = "logs"
	ItemOutputs      = "outputs"
	ItemToolState    = "tool_state"
	ItemInstances    = "instances"
	ItemImages       = "images"
	ItemGangCopies   = "gang_copies"
)
