package wire

import (
	"syscall"
	"time"

	"skerry.internal/internal/linux/exitcause"
)

// Kind is how an execution ended.
type Kind string

// The kinds of verdict.
const (
	KindExited        Kind = "exited"
	KindSignaled      Kind = "signaled"
	KindTimedOut      Kind = "timed_out"
	KindCancelled     Kind = "cancelled"
	KindOOMKilled     Kind = "oom_killed"
	KindQuotaExceeded Kind = "quota_exceeded"
	KindStartFailed   Kind = "start_failed"
	KindLost          Kind = "lost"
)

// Exit is the verdict of an execution. When one exists, no process of the
// command is alive.
type Exit struct {
	Kind Kind `json:"kind"`
	// Code is the leader's exit status, where it exited by itself; for
	// start_failed it is 126 or 127, as a shell has them.
	Code *int `json:"code,omitempty"`
	// Signal that ended the leader, such as "SIGKILL".
	Signal string `json:"signal,omitempty"`
	Detail string `json:"detail,omitempty"`
	// Limit that was passed, for quota_exceeded and oom_killed.
	Limit   string    `json:"limit,omitempty"`
	Started time.Time `json:"started"`
	Ended   time.Time `json:"ended"`
	Usage   Usage     `json:"usage"`
	Log     LogStats  `json:"log"`
	// InputBytes is how much input an interactive execution was given.
	InputBytes uint64 `json:"inputBytes,omitempty"`
	// PID is as in Status.
	PID uint32 `json:"pid,omitempty"`
	// LeftoverProcesses outlived the command and its drain time, and were killed.
	LeftoverProcesses uint32 `json:"leftoverProcesses,omitempty"`
	// Cause refines Kind. Only the file of a released shim lacks it.
	Cause exitcause.Cause `json:"cause,omitempty"`
	// Unknown is set if the command did not start because its user or group does not exist.
	Unknown exitcause.UnknownAccount `json:"unknown,omitzero"`
	// CancelReason is the part of Detail that the cancellation gave.
	CancelReason string `json:"cancelReason,omitempty"`
	// Main is set for an instance that had a main process.
	Main *MainExit `json:"main,omitempty"`
	// HostMemory says that a process was killed because the host ran out of memory, whatever Kind is.
	HostMemory bool `json:"hostMemory,omitempty"`
	// InitPID was that of the sandbox's init, on the host.
	InitPID int `json:"initPid,omitempty"`
}

// HostMemoryDetail describes Exit.HostMemory.
const HostMemoryDetail = "the kernel killed a process: the memory that all commands on this runner share ran out"

// LogStats count payload bytes; Dropped ones were produced but are not kept.
type LogStats struct {
	TotalBytes   uint64 `json:"totalBytes"`
	DroppedBytes uint64 `json:"droppedBytes"`
	StdoutBytes  uint64 `json:"stdoutBytes"`
	StderrBytes  uint64 `json:"stderrBytes"`
}

// Usage is what the command and all that it started consumed, until the last of
// its processes was gone.
//
// Init sums it from the processes that it reaps: each brings what it used itself
// and what the children used that it waited for. Not in it are the sandbox's own
// processes and children of a process that ignores SIGCHLD, which the kernel
// drops; of processor time a control group knows those too. If init could not
// end the rest in order, the figures are of bubblewrap, init and what it reaped.
type Usage struct {
	UserMicros   int64 `json:"userMicros"`
	SystemMicros int64 `json:"systemMicros"`
	// MaxRSSBytes is the largest resident set of any one process; for one that
	// executed no program or runs in an instance, at least init's own (a few MiB).
	MaxRSSBytes int64 `json:"maxRssBytes"`
	// PeakMemoryBytes of all processes together; 0 without a memory cgroup.
	PeakMemoryBytes int64 `json:"peakMemoryBytes,omitempty"`
	// ReadBytes came from storage, not from the page cache; WrittenBytes made
	// pages dirty that storage must take, when they did so (ru_inblock and
	// ru_oublock, in blocks of 512 bytes). A group's own counters are not used:
	// they miss what is written back after its end.
	ReadBytes    int64 `json:"readBytes,omitempty"`
	WrittenBytes int64 `json:"writtenBytes,omitempty"`
}

// rusageBlock is the unit of ru_inblock and ru_oublock.
const rusageBlock = 512

// AddUsage counts a process that was reaped.
func AddUsage(u *Usage, r *syscall.Rusage) {
	u.UserMicros += r.Utime.Nano() / 1000
	u.SystemMicros += r.Stime.Nano() / 1000
	u.MaxRSSBytes = max(u.MaxRSSBytes, r.Maxrss<<10)
	u.ReadBytes += r.Inblock * rusageBlock
	u.WrittenBytes += r.Oublock * rusageBlock
}

// State is what Attach finds in an execution's directory.
type State string

// The states of an execution's directory.
const (
	// StateRunning: a shim holds the lock.
	StateRunning State = "running"
	// StateExited: there is a verdict.
	StateExited State = "exited"
	// StateNeverStarted: no shim got as far as starting the command, and none
	// ever will; running it under a new directory is not a repetition.
	StateNeverStarted State = "never_started"
	// StateLost: the command was started, its shim is dead (the host went down
	// or the shim was killed) and its end is not known. Nothing of it is alive.
	StateLost State = "lost"
)

// Status is a moment of a running execution.
type Status struct {
	State     State     `json:"state"`
	ShimPID   int       `json:"shimPid,omitempty"`
	LeaderPID int       `json:"leaderPid,omitempty"` // on the host; 0 before the start
	Started   time.Time `json:"started,omitzero"`
	// PID is the id that a command in an instance has there.
	PID uint32 `json:"pid,omitempty"`
	// HostMemory is as in Exit. Only an instance reports it.
	HostMemory bool `json:"hostMemory,omitempty"`
	// Awaiting: the sandbox's init has not connected yet (LaunchConnect).
	Awaiting bool `json:"awaiting,omitempty"`
	// Stopping is timed_out or cancelled while the command is being ended.
	Stopping Kind     `json:"stopping,omitempty"`
	Log      LogStats `json:"log"`
	// InputBytes is how much input an interactive execution was given.
	InputBytes uint64 `json:"inputBytes,omitempty"`
}
