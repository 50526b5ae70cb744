package instancestate

import (
	"cmp"
	"time"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/linux/exitcause"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/supervised"
	"skerry.internal/sandbox/supervisor"
)

// keepExited is how long an ephemeral instance stays after its main process has ended. A caller
// can read the exit code meanwhile, and a repeated start finds its key.
const keepExited = time.Minute

// Stop ends the run, if there is one. The first request's reason and cause stand.
type Stop supervised.Stop

func (e Stop) apply(t *transition) error {
	if !t.Live() {
		return nil
	}
	stop := supervised.Stop(e)
	if first := t.Run.Stop; first != nil {
		stop = *first
		stop.Kill = first.Kill || e.Kill
	}
	t.do(StopSandbox)
	if t.Run.Stop == nil && t.Run.End == nil && ending.IsFault(string(e.Cause)) {
		t.StoppedBy = string(e.Cause)
		t.mark(t.StoppedBy, e.Reason)
		t.do(Save)
	}
	t.Run.Stop = &stop
	return nil
}

// Delete hides the instance and kills its processes. The sender removes the files, or else a Tick does.
type Delete struct{}

func (Delete) apply(t *transition) error {
	t.Deleting = true
	return Stop{Cause: ending.Requested, Reason: "it was deleted", Kill: true}.apply(t)
}

// Exited has the supervisor's verdict, or that of a start that failed before there was one.
type Exited struct {
	Exit      supervisor.Exit
	FilesLost bool
}

// End says how a run ended.
type End struct {
	Exited
	Cause, Detail string
}

func (e Exited) apply(t *transition) error {
	if !t.Live() || t.Run.End != nil {
		return nil
	}
	cause, detail := e.explain(&t.Record)
	if ending.IsFault(cause) {
		t.mark(cause, detail)
	}
	if e.Exit.HostMemory {
		t.mark(ending.HostMemory, supervisor.HostMemoryDetail)
	}
	t.Run.End = &End{e, cause, detail}
	t.do(Finish)
	return nil
}

func (e Exited) explain(r *Record) (cause, detail string) {
	switch exit, requested := e.Exit, r.Run.Stop; {
	case exit.Kind == supervisor.KindTimedOut:
		return ending.Timeout, TimeoutPassed
	case exit.Cause == exitcause.MainEnded:
		return ending.Exited, exit.CancelReason
	case requested != nil:
		return string(requested.Cause), requested.Reason
	case exit.Kind == supervisor.KindCancelled: // by an earlier daemon
		return cmp.Or(r.StoppedBy, ending.Requested), exit.CancelReason
	case exit.Kind == supervisor.KindOOMKilled && exit.HostMemory:
		return ending.HostMemory, supervisor.HostMemoryDetail
	case exit.Kind == supervisor.KindOOMKilled:
		return ending.Memory, "it reached its memory limit"
	case exit.Kind == supervisor.KindQuotaExceeded:
		return ending.Disk, exit.Detail
	case e.FilesLost:
		return ending.Lost, ErrFilesLost.Error()
	case exit.Kind == supervisor.KindStartFailed:
		return cmp.Or(r.Run.Fault, ending.StartFailed), exit.Detail
	case exit.Cause == exitcause.HostRestarted:
		return ending.Reboot, "the host was restarted; files that were written shortly before may be incomplete"
	}
	return ending.Lost, "its processes were killed on the host"
}

// Ended reports that an exited run holds nothing any more.
type Ended struct {
	// Main is the engine's verdict of the main process, or nil. Only the engine notices a kill in a cgroup
	// that the whole runner shares, or by a pilot's scheduler.
	Main *skerryv1.Verdict
	// Keep is how long a stopped instance stays. 0 means until it is deleted.
	Keep time.Duration
}

func (e Ended) apply(t *transition) error {
	end, s := t.Run.End, t.Status
	if end == nil {
		return nil
	}
	notStarted := end.Exit.Kind == supervisor.KindStartFailed
	expired := end.Cause == ending.Timeout && !t.Is(skerryv1.InstancePaused) && s.Spec.OnTimeout == skerryv1.OnTimeoutDelete
	s.State, s.Detail = skerryv1.InstanceStopped, end.Detail
	s.EndOwner, s.EndCause = ending.Owner(end.Cause), end.Cause
	if end.FilesLost || !t.Created || t.Run.First && notStarted {
		s.State = skerryv1.InstanceFailed
	}
	s.Stopped, s.Expires = t.after(0), nil
	if e.Keep > 0 {
		s.Expires = t.after(e.Keep)
	}
	if s.Spec.TimeoutWhileStopped {
		s.Expires = t.after(t.Launch.Timeout)
	}
	t.suspectKillBelowInit(e.Main)
	t.endService(end.Exit, e.Main.GetKind() == skerryv1.VerdictOOMKilled)
	t.attribute(e.Main)
	t.Copies.used = t.now
	t.Run, t.FirstRun = Run{}, false
	t.Launch.Relinked, t.HadProxy = false, false
	t.do(Save)
	switch {
	case t.Deleting, notStarted && !expired: // the caller must be able to read why a start failed
	case s.Spec.Ephemeral && end.Cause == ending.Exited:
		s.Expires = t.after(keepExited)
	case s.Spec.Ephemeral, expired:
		t.remove()
	}
	return nil
}
