package execution

import (
	"cmp"
	"errors"
	"time"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/linux/ondemand"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/exec/supervised"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox/supervisor"
)

// run takes an execution from its place in the queue to its final record. It returns early only
// when the engine closes, and leaves the execution to a later Recover.
func (e *Engine) run(x *live.Execution) {
	gate := x.Plan.Gate
	defer gate.Close()
	if mounts := e.Runtime.Mounts; mounts != nil {
		mounts.Keep(x)
	}
	gate.Enter()
	if !gate.Wait(e.ctx) {
		e.skip(x)
		return
	}
	x.BeginWriting()
	e.step("turn")
	end, ok := e.supervise(x)
	if !ok {
		return
	}
	e.step("ended")
	x.Process.Release()
	e.step("released")
	if gate.Leave(end.Exit) {
		e.commit(x, end)
	}
}

// finished is how a command ended. The other fields are zero unless this daemon launched it.
type finished struct {
	supervisor.Exit
	// fault is zero unless the host has spoiled the result.
	fault      live.Fault
	reads      ondemand.Report
	suspicions []ending.Suspicion
	// launching is when its launch began.
	launching time.Time
}

// skip records an execution whose gate did not open.
func (e *Engine) skip(x *live.Execution) {
	if _, cancelled := x.Process.StopRequest(); x.Started() || !cancelled && e.Stopped() {
		return
	}
	x.Process.Release()
	end := finished{Exit: cancelledBeforeStart(x)}
	if x.Plan.Gate.Leave(end.Exit) {
		e.finish(x, end, x.Unchanged())
	}
}

// supervise starts the command, unless an earlier daemon has, and waits for its verdict.
// It returns false if the engine closes first.
func (e *Engine) supervise(x *live.Execution) (end finished, ok bool) {
	stopCheckpoints := e.checkpoints(x)
	defer stopCheckpoints()
	var err error
	if !x.Started() {
		end.launching = time.Now()
		err = e.start(x)
	}
	// The engine's own stop interrupts a start. The next daemon continues it, as after a crash.
	if err != nil && e.Stopped() && !errors.Is(err, supervised.ErrStopped) {
		return end, false
	}
	if err != nil {
		end.Exit, ok = e.notStarted(x, err), true
	} else {
		end.Exit, ok = x.Process.Wait(e.ctx)
		end.Exit = e.Runtime.Kills.Explain(end.Exit)
	}
	if end.Kind == supervisor.KindStartFailed {
		end.Exit = x.Plan.Starter.StartFailed(end.Exit)
	}
	if ok {
		since := cmp.Or(end.launching, end.Started, x.Accepted())
		end.fault = e.Runtime.FaultOf(x, end.Exit, err, since)
		end.reads = live.ReadsOf(e.Runtime.Mounts, x, end.Exit, since)
		end.suspicions = e.Runtime.SuspicionsOf(x, end.Exit, since)
	}
	if ok && err == nil {
		var ofChips ending.Suspicion
		end.Exit, ofChips, ok = e.Runtime.ExamineChips(x, end.Exit)
		end.suspicions = append(end.suspicions, ofChips)
	}
	return end, ok
}

// commit commits and records an execution's end. No other commit comes between the two, so that
// after a crash the latest commits still name the execution.
func (e *Engine) commit(x *live.Execution, end finished) {
	overflow := e.Runtime.Overflow
	if overflow != nil {
		overflow.Relieve(e.ctx)
	}
	unlock, ok := x.Plan.Files.Lock(e.ctx)
	defer unlock()
	if !ok {
		return
	}
	committed, ok := x.Plan.Files.Commit(e.ctx, end.Exit)
	if !ok {
		return
	}
	e.step("committed")
	end.Exit = overQuota(end.Exit, committed)
	if overflow != nil {
		end.Exit = overDiskLimit(end.Exit, overflow.Verdict(x.ID))
	}
	e.finish(x, end, committed)
}

// overDiskLimit is the verdict of a command that has lost files, unless detail is empty. It may have ended by itself.
func overDiskLimit(exit supervisor.Exit, detail string) supervisor.Exit {
	if detail != "" {
		exit.Kind, exit.Limit, exit.Cause, exit.Detail = supervisor.KindQuotaExceeded, "disk_limit", ending.Disk, detail
	}
	return exit
}

// overQuota is the verdict of a command that ended by itself and left its
// workspace over a quota. What it left is committed all the same, and commands
// may go on, or else nothing could be removed.
func overQuota(exit supervisor.Exit, c workspace.Committed) supervisor.Exit {
	if c.Over != nil && exit.Kind == supervisor.KindExited {
		exit.Kind, exit.Limit, exit.Detail = supervisor.KindQuotaExceeded, c.Over.Limit, c.Over.Detail()
	}
	return exit
}
