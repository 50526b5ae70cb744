package wire

import (
	"syscall"
	"time"
)

// MainStop says how an instance's main process is stopped.
type MainStop struct {
	Signal syscall.Signal `json:"signal,omitempty"`
	// Timeout is the time from Signal to SIGKILL.
	Timeout time.Duration `json:"timeoutNanos,omitempty"`
	// Planned marks the owner's ordinary stop, which cuts no work off.
	Planned bool `json:"planned,omitempty"`
}

// MainExit is how an instance's main process ended.
type MainExit struct {
	// Code is as a shell reports it, but never 0 for a process whose stop was not planned.
	Code      int  `json:"code"`
	OOMKilled bool `json:"oomKilled,omitempty"`
}

// AskHoldMain is AskHold for a main process in a second sandbox, whose shim later sends a MainEnd
// in JSON. The instance shuts its side of the connection down when it has been killed.
const AskHoldMain = "hold-main"

// MainEnd is what an instance learns of the end of its main process.
type MainEnd struct {
	MainExit
	// Reason is why the instance stops, unless it is already stopping.
	Reason string `json:"reason"`
	// Stopped is false if the process ended by itself.
	Stopped bool `json:"stopped,omitempty"`
}

// CodeLost is Docker's exit code for a process whose end nobody saw.
const CodeLost = 255

// CodeNotStarted is Docker's exit code for a failed start that is neither 126 nor 127.
const CodeNotStarted = 128

// Requests on the socket of a main process. A MainStop in JSON follows, and the response is a ConnectReply.
const (
	// AskSignal only sends the signal.
	AskSignal = "signal "
	// AskStopWith replaces Spec.Main, also for a stop in flight.
	AskStopWith = "stop-with "
)

// Orders on the session of a main process.
const (
	// MsgResume ends a pause of the instance.
	MsgResume = 'W'
	// MsgStopping says that the next MsgSignal is that of a stop.
	MsgStopping = 'Z'
	// MsgSignal plus a signal's number sends that to the leader alone.
	MsgSignal = 128
)
