package skerryv1

// States of an instance.
const (
	InstanceStarting = "starting"
	InstanceRunning  = "running"
	InstancePaused   = "paused"
	InstanceStopped  = "stopped"
	InstanceFailed   = "failed"
)

// Values of InstanceSpec.OnTimeout.
const (
	OnTimeoutStop   = "stop"
	OnTimeoutPause  = "pause"
	OnTimeoutDelete = "delete"
)
