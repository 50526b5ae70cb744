package skerryv1

// States of a pilot.
const (
	PilotPending = "pending"
	PilotUp      = "up"
	PilotDown    = "down"
	PilotLeaving = "leaving"
	PilotEnded   = "ended"
)

// Reasons for a pilot's end that runners and coordinators give. A provisioner has more.
const (
	PilotTimeLimit = "TIME_LIMIT"
	// PilotReplaced makes room in a full pool for a pilot that can serve a waiting command.
	PilotReplaced = "REPLACED"
	// PilotRemoved follows the removal of the pilot's runner by an admin.
	PilotRemoved = "REMOVED"
	// PilotShutdown cancels the work of a pilot with a time limit at once, and leaves the rest of that time for the handover.
	PilotShutdown = "SHUTDOWN"
)

// LabelPool is the label that names a pilot's pool.
const LabelPool = "pool"

// HeaderExecution is the id that a storage runner gave to the execution that a call starts.
const HeaderExecution = "Skerry-Execution"
