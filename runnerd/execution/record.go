package execution

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/base/retry"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/host/health"
	"skerry.internal/runnerd/workspace"
)

// finish records the end, and only then lets waiters and the next writer continue.
// What the execution left in its workspace is already committed (I1).
func (e *Engine) finish(x *live.Execution, end finished, committed workspace.Committed) {
	record := e.finalRecord(x, end, committed)
	release := sync.OnceFunc(func() { close(x.Done) })
	if !e.record(x, record, release) {
		return
	}
	e.metrics.ended(record) // a waiter may read them immediately
	e.step("recorded")
	e.live.Remove(x.ID)
	if x.Workspace != nil {
		x.Workspace.Announce() // the commit was reported while this one was still counted
	}
	x.Plan.Starter.Recorded(e.ctx)
	x.Plan.Gate.Close()
	release()
	e.trace(x, record, end.launching)
	e.forgetInputs(x)
	e.step("forgotten")
	e.log.Info("execution ended", "execution", x.ID, "agent", x.Agent, "state", record.State, "verdict", record.Verdict.Kind, "detail", end.Detail)
}

func (e *Engine) finalRecord(x *live.Execution, end finished, committed workspace.Committed) *skerryv1.Execution {
	stdout, stderr := e.Logs.finalOutput(x)
	result := &skerryv1.Execution{}
	result.State, result.Verdict = live.Outcome(end.Exit)
	if e.markCutOff(x, result.Verdict) {
		result.State = skerryv1.StateCancelled
	}
	end.fault.Mark(result.Verdict)
	if x.Plan.RunsIn == "" { // an instance judges its own commands
		live.MarkReads(end.reads, result.Verdict)
	}
	ending.Suspect(result.Verdict, end.suspicions...)
	concludeRanks(x, result)
	e.Instances.attribute(e.ctx, x, end, result)
	result.Verdict.Hint = x.Plan.Hint(e.ctx, live.Ending{Verdict: result.Verdict, Cause: end.Cause, Stdout: stdout.GetText(), Stderr: stderr.GetText()})
	r := x.Record()
	r.State, r.Verdict, r.Ranks = result.State, result.Verdict, result.Ranks
	live.HintAtChips(r)
	r.Stdout, r.Stderr = stdout, stderr
	r.Snapshot, r.Changes = committed.Snapshot, committed.Changes
	r.Usage = live.Usage(end.Exit)
	r.Usage.ImageWaitMs = uint64(end.reads.Waited.Milliseconds())
	r.InputAccepted, r.Pid = end.InputBytes, cmp.Or(r.Pid, end.PID)
	r.Problem = ""
	if x.Launch.Image != "" {
		id, _ := os.ReadFile(filepath.Join(e.Logs.dir(x.ID), live.ImageFile)) // only a stored image has the file
		emulated, _ := os.ReadFile(filepath.Join(e.Logs.dir(x.ID), live.EmulatedFile))
		r.ImageId, r.Emulated = string(id), string(emulated)
	}
	live.SetTimes(r.Times, end.Exit, e.cfg.Now())
	return r
}

// concludeRanks gives a gang the verdict of its first rank that failed, and the suspicions of all ranks.
func concludeRanks(x *live.Execution, result *skerryv1.Execution) {
	x.Plan.Group.Conclude(result)
	ending.SuspectRanks(result)
}

// publish gives readers the fields that finalRecord has set.
func publish(x *live.Execution, final *skerryv1.Execution) {
	x.Update(func(r *skerryv1.Execution) {
		r.State, r.Verdict, r.Ranks = final.State, proto.CloneOf(final.Verdict), final.Ranks
		r.Stdout, r.Stderr, r.Snapshot, r.Changes = final.Stdout, final.Stderr, final.Snapshot, final.Changes
		r.Usage, r.InputAccepted, r.Pid, r.Problem, r.Times = final.Usage, final.InputAccepted, final.Pid, final.Problem, final.Times
		r.ImageId, r.Emulated = final.ImageId, final.Emulated
	})
}

// record retries: an execution must not be terminal before that is durable. The write also tests the disk.
// If that has failed, the result is void, and waiters are released to learn so.
func (e *Engine) record(x *live.Execution, r *skerryv1.Execution, release func()) bool {
	delays := retry.Backoff{First: 100 * time.Millisecond, Max: 2 * time.Second}
	for failures := 1; ; failures++ {
		err := e.journal.Finish(context.WithoutCancel(e.ctx), r)
		void := err != nil && voidOnDiskError(e.ctx, e.Runtime.Disk, r)
		publish(x, r)
		if err == nil {
			return true
		}
		if void {
			release()
		}
		e.log.Error("end of execution not recorded", "execution", r.Id, "err", err)
		select {
		case <-e.ctx.Done():
			return false
		case <-time.After(delays.Delay(failures)):
		}
	}
}

// voidOnDiskError gives a result to the cluster if the disk returns errors, and reports whether it does.
func voidOnDiskError(ctx context.Context, disk *health.Disk, r *skerryv1.Execution) bool {
	if disk.Check(ctx) == nil {
		return false
	}
	trouble := disk.TroubleSince(time.Now())
	if trouble == "" { // it only stalls
		return false
	}
	live.Fault{Cause: ending.HostDisk, Detail: trouble}.Mark(r.Verdict)
	if r.State == skerryv1.StateCompleted {
		r.State = skerryv1.StateFailed
	}
	return true
}
