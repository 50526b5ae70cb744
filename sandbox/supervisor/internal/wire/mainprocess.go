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
	// MsgSignal plus a signal's number sends that to the leader alone.
	MsgSignal = 128
)
