// Package toolspec has the arguments and settings that the daemons share with
// runnerd-tools.
package toolspec

// What runnerd-tools finds in its sandbox.
const (
	Program = "/run/skerry-tools/runnerd-tools"
	// APISocket leads to the coordinator. It adds no credential.
	APISocket = "/run/skerry-api/api.sock"
	// SettingsEnv holds a worker's settings as JSON.
	SettingsEnv = "SKERRY_TOOL_SETTINGS"
	// Port is where a worker listens on its loopback interface.
	Port = 7421
	// HoldPath keeps a worker alive while a request to it is open.
	HoldPath = "/hold"
	// PanicHeader has the quoted value and stack of a panic, in the error of the call that caused it.
	PanicHeader = "Skerry-Panic"
	// Idle and Busy are the bytes with which the response to HoldPath reports each change.
	Idle = '0'
	Busy = '1'
)
