// Package exitcause says why a sandbox or command ended, where the verdict's kind is not enough.
// A cause crosses process boundaries beside the English detail, which no program reads.
package exitcause

import (
	"errors"
	"strings"
)

// Cause is stored in exit files, so its values never change.
type Cause string

const (
	// Other is an end that needs no distinction.
	Other Cause = "other"
	// BadUser is an instance's refusal of a command's user or group.
	BadUser Cause = "bad_user"
	// BadDirectory is an instance's refusal of a command's working directory.
	BadDirectory Cause = "bad_directory"
	// BadEnvironment is an image whose Python cannot run the environment.
	BadEnvironment Cause = "bad_environment"
	// ChdirFailed is a sandbox that could not be set up in its working directory.
	ChdirFailed Cause = "chdir_failed"
	// NoSupervisor is a command whose supervisor did not start.
	NoSupervisor Cause = "no_supervisor"
	// SetupTimedOut is a sandbox that was not ready for its command within the supervisor's limit.
	SetupTimedOut Cause = "setup_timed_out"
	// RootNotMounted is an instance whose writable root the host could not mount.
	RootNotMounted Cause = "root_not_mounted"
	// HostRestarted is a command that was lost in a reboot.
	HostRestarted Cause = "host_restarted"
	// InstanceStopped is a command that the end of its instance cut off.
	InstanceStopped Cause = "instance_stopped"
	// MainEnded is an instance that stopped because its main process ended.
	MainEnded Cause = "main_ended"
	// HeadLost is a rank that was stopped because no coordinator could reach rank 0.
	HeadLost Cause = "head_lost"
)

// CheckVenvVariable names the prefix that init tests for BadEnvironment. The command does not get it.
const CheckVenvVariable = "SKERRY_CHECK_VENV"

// Of returns the cause that err carries, or Other.
func Of(err error) Cause {
	var caused interface{ ExitCause() Cause }
	if errors.As(err, &caused) {
		return caused.ExitCause()
	}
	return Other
}

// OfReleased reads the verdict of a shim or runner up to API level 4, which reports only text.
// Such a shim outlives an upgrade. cancelReason is set for the kind "cancelled".
func OfReleased(kind, detail string) (cause Cause, cancelReason string) {
	if kind == "cancelled" {
		cancelReason, _, _ = strings.Cut(detail, "; the command ")
	}
	for _, released := range []struct {
		kind, prefix string
		cause        Cause
	}{
		{"cancelled", "the instance stopped: ", InstanceStopped},
		{"cancelled", "cancelled before it started: the instance stopped: ", InstanceStopped},
		{"cancelled", "the runner of rank 0 was lost", HeadLost},
		{"lost", "the host was restarted", HostRestarted},
		{"start_failed", "the instance stopped before ", InstanceStopped},
		{"start_failed", "there is no user ", BadUser},
		{"start_failed", "there is no group ", BadUser},
		{"start_failed", "cannot change to user ", BadUser},
		{"start_failed", "an instance without an image has only the user ", BadUser},
		{"start_failed", "cannot change to the directory ", BadDirectory},
		{"start_failed", "the sandbox could not be set up: can't chdir to ", ChdirFailed},
		{"start_failed", "the sandbox could not be set up: bwrap: Can't chdir to ", ChdirFailed},
	} {
		if kind == released.kind && strings.HasPrefix(detail, released.prefix) {
			return released.cause, cancelReason
		}
	}
	return Other, cancelReason
}

// MemoryLimitReached is in the detail of each command that ran when its sandbox lost a process at its own memory limit.
const MemoryLimitReached = "the memory limit was reached"
