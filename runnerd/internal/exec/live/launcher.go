package live

import (
	"context"
	"strings"

	"skerry.internal/internal/telemetry/waitreason"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox/supervisor"
)

// Launcher makes the supervisor's orders for a launch in a workspace, and says
// which sandbox tier that gives. What Spec sets up on the host for a launch
// lives until Release, across a restart of the daemon.
type Launcher interface {
	Tier() string
	// Backend names who makes the sandboxes.
	Backend() string
	// Acquire waits until the execution, whose turn in its workspace has come, has its
	// image and devices. The devices are its own until Release, also over a restart of the daemon. It
	// may give a *RefusedError.
	Acquire(ctx context.Context, record *skerryv1.Execution, l Launch) error
	// Held are the devices that an execution has.
	Held(id string) []*skerryv1.DeviceUse
	// WaitingFor says what an execution waits for in Acquire; "": nothing.
	WaitingFor(id string) string
	// Spec may give a *RefusedError.
	Spec(ctx context.Context, id string, w *workspace.Workspace, l Launch) (supervisor.Spec, error)
	// Resume takes up again what Spec of an earlier daemon set up for an execution
	// that still runs.
	Resume(id string, w *workspace.Workspace, l Launch) error
	// Begin makes the sandbox of an execution whose supervisor runs, where that
	// does not make it itself. found: an earlier daemon started the supervisor and
	// may have done this. An error ends the execution as start_failed, unless ctx
	// ended.
	Begin(ctx context.Context, id string, w *workspace.Workspace, l Launch, h *supervisor.Handle, found bool) error
	// Release undoes it when no process of the execution is alive, or none was
	// started. It does nothing for an execution without any.
	Release(id string)
}

// ImageFile is the file in an execution's directory with the ID of its stored image, because a name may move to another.
const ImageFile = "image"

// EmulatedFile has that image's architecture. It exists only if that is emulated.
const EmulatedFile = "emulated"

// RefusedError is a launch that can't be made as it was accepted, for a reason
// that the agent should know.
type RefusedError struct{ Detail string }

// Error implements error.
func (e *RefusedError) Error() string { return e.Detail }

// RankLauncher is a Launcher that can start the ranks of gangs.
type RankLauncher interface {
	// RankHost describes this host and the devices that the execution holds, after Acquire.
	// The caller sets the runner's name. It may return a *RefusedError.
	RankHost(ctx context.Context, id string, l Launch) (*skerryv1.RankHost, error)
	// Withdraw undoes Acquire for an execution that may still start.
	Withdraw(id string)
}

// DeviceQueue is a Launcher that has a queue for devices.
type DeviceQueue interface {
	// DevicePosition returns an execution's place from 1 in that queue, or 0.
	DevicePosition(id string) int
}

// LaunchWait returns the reason for a text of Launcher.WaitingFor, which begins with its topic.
func LaunchWait(waitingFor string) waitreason.Reason {
	switch topic, _, _ := strings.Cut(waitingFor, ":"); topic {
	case "devices":
		return waitreason.Devices
	case "image":
		return waitreason.Image
	}
	return waitreason.Starting
}
