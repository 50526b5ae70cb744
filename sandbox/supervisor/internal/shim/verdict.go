package shim

import (
	"fmt"
	"syscall"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/sandbox/diskquota"
	"skerry.internal/sandbox/supervisor/internal/proc"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// outcome is all that the shim learnt about how an execution ended.
type outcome struct {
	cause    wire.Kind // timed_out or cancelled if the shim ended it, else empty
	reason   string    // why, for cause
	end      *wire.LeaderEnd
	failure  *wire.StartFailure // exec failed inside
	broken   string             // the sandbox itself could not be set up
	oomKills proc.OOMKills
	leftover uint32
	usage    *wire.Usage     // as init counted it
	limit    string          // that the cause quota_exceeded names
	full     *diskquota.Over // the file system's own quota is used up
	// stopCause refines cause, and brokenCause refines broken.
	stopCause, brokenCause exitcause.Cause
	unknown                exitcause.UnknownAccount
}

// cutOff makes the end of the command's instance the cause, and reports whether it did.
// Only the first cause counts, and none after the leader's own end.
func (o *outcome) cutOff(reason string) bool {
	if o.cause != "" || o.end != nil {
		return false
	}
	o.cause, o.reason, o.stopCause = wire.KindCancelled, "the instance stopped: "+reason, exitcause.InstanceStopped
	return true
}

// startFailed records init's report.
func (o *outcome) startFailed(f wire.StartFailure) {
	if f.Errno == 0 {
		o.broken, o.brokenCause, o.unknown = f.What, f.Cause, f.Unknown
		return
	}
	o.failure = &f
}

// setupTimedOut records that the command did not start in time, unless the sandbox was broken before.
func (o *outcome) setupTimedOut() {
	if o.broken == "" {
		o.broken = fmt.Sprintf("the sandbox could not be set up within %s", wire.SetupLimit)
		o.brokenCause = exitcause.SetupTimedOut
	}
}

// verdict decides how an execution ended. A leader that ended by itself before
// the shim wished it to keeps its own verdict: end is then set and cause isn't.
func (o outcome) verdict() wire.Exit {
	switch {
	case o.cause != "":
		return o.stopped()
	case o.failure != nil:
		return failedStart(o.failure)
	case o.broken != "":
		return wire.Exit{Kind: wire.KindStartFailed, Detail: o.broken, Cause: o.brokenCause, Unknown: o.unknown}
	case o.end == nil && o.oomKills.All > 0:
		return oomKilled(o.oomKills)
	case o.end == nil:
		return wire.Exit{Kind: wire.KindSignaled, Signal: "SIGKILL", Detail: "the sandbox's init ended without a report of the command's status"}
	}
	return o.ended()
}

// stopped is the verdict of a command that the shim ended.
func (o outcome) stopped() wire.Exit {
	e := wire.Exit{Kind: o.cause, Cause: o.stopCause, Detail: o.reason, Signal: "SIGKILL", Limit: o.limit}
	if o.cause == wire.KindCancelled {
		e.CancelReason = o.reason
	}
	if o.end != nil {
		e.Detail += "; the command " + describe(o.end.Status)
		e.Signal = signalOf(o.end.Status)
	}
	return e
}

func (o outcome) ended() wire.Exit {
	status := o.end.Status
	e := wire.Exit{Kind: wire.KindSignaled, Signal: signalOf(status)}
	if status.Exited() {
		code := status.ExitStatus()
		e = wire.Exit{Kind: wire.KindExited, Code: &code}
	}
	failed := !status.Exited() || status.ExitStatus() != 0
	switch {
	case failed && o.oomKills.All > 0:
		oom := oomKilled(o.oomKills)
		oom.Code, oom.Signal = e.Code, e.Signal
		return oom
	case status.Signaled() && status.Signal() == syscall.SIGXFSZ:
		e.Kind, e.Limit, e.Detail = wire.KindQuotaExceeded, "file_size", "a file grew over the limit of a single file's size"
	case failed && o.full != nil:
		e.Kind, e.Limit = wire.KindQuotaExceeded, o.full.Limit
		e.Detail = fmt.Sprintf("the command failed and the workspace's quota is used up: %d of %d (%s)", o.full.Have, o.full.Most, o.full.Limit)
	}
	return e
}

func oomKilled(kills proc.OOMKills) wire.Exit {
	if kills.Host > 0 {
		return wire.Exit{Kind: wire.KindOOMKilled, Limit: "memory", Detail: wire.HostMemoryDetail}
	}
	return wire.Exit{Kind: wire.KindOOMKilled, Limit: "memory", Detail: fmt.Sprintf("%s, and %d process(es) were killed for it", exitcause.MemoryLimitReached, kills.All)}
}

// failedStart gives the codes that a shell uses: 127 not found, 126 not executable.
func failedStart(f *wire.StartFailure) wire.Exit {
	code := 126
	detail := f.Error()
	switch f.Errno {
	case syscall.ENOENT:
		code, detail = 127, "program not found: "+f.What
	case syscall.EACCES:
		detail = "permission denied: " + f.What
	}
	return wire.Exit{Kind: wire.KindStartFailed, Code: &code, Detail: detail}
}

func describe(s syscall.WaitStatus) string {
	if s.Exited() {
		return fmt.Sprintf("exited with %d", s.ExitStatus())
	}
	return "was ended by " + signalOf(s)
}

func signalOf(s syscall.WaitStatus) string {
	if !s.Signaled() {
		return ""
	}
	if name := unix.SignalName(s.Signal()); name != "" {
		return name
	}
	return fmt.Sprintf("SIG%d", int(s.Signal()))
}
