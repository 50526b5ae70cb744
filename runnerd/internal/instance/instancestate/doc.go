// Package instancestate is the state machine of an instance. Next is its only transition function.
// It does no I/O and reads no clock: package instances runs the effects that it returns.
//
//	State      Event                    Next state
//	(new)      Start                    starting
//	starting   Accepting, MainRunning   running
//	running    Paused                   paused
//	paused     Resumed                  running
//	running    ReleaseMain              starting
//	(these 3)  Ended                    stopped, or failed if it has no files to start from
//	stopped    Restart                  starting
//
// An event with an imperative name is a request, which a state can refuse. The others report what
// has happened, and are ignored if they arrive too late.
//
// The change from starting to running is not saved. After a restart, Recovered derives it again
// from the supervisor.
package instancestate
