package instancestate

import (
	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/api/instancerecord"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Suspected annotates an instance. It changes neither its state nor the result of any command.
type Suspected []*skerryv1.Suspicion

func (e Suspected) apply(t *transition) error {
	if !ending.AddsSuspicion(t.Status.Suspicions, e...) {
		return nil
	}
	for _, s := range e {
		t.Status.Suspicions = ending.MergeSuspicions(t.Status.Suspicions, proto.CloneOf(s))
	}
	if !t.Deleting {
		t.do(Save)
	}
	return nil
}

// CommandEnded reports the end of a command other than the main process.
type CommandEnded struct{}

func (CommandEnded) apply(t *transition) error {
	if !t.Live() || t.HadCommand {
		return nil
	}
	t.HadCommand = true
	// Most instances never get a suspicion, so only those that can wait for their image pay for a save.
	if t.Root().OnDemand != nil && !t.Deleting {
		t.do(Save)
	}
	return nil
}

// StopCutsOff reports whether a requested stop that gave the main process this verdict looks like a client's deadline.
// It does not if the process is a service, because every service ends with a stop. A service has shut
// down without being killed, has passed its health check, or has run beside other commands.
func (r *Record) StopCutsOff(main *skerryv1.Verdict) bool {
	killed := main.Signal != ""
	return killed && !r.hasServed()
}

// hasServed reports whether the main process has passed its health check, or has run beside other commands.
func (r *Record) hasServed() bool {
	return r.Status.Health.GetState() == instancerecord.Healthy || r.HadCommand
}

// suspectKillBelowInit is StopCutsOff for a main process below an init, whose verdict has no signal.
// The init reports the signal in the run's exit code, which is known only at the run's end. It accepts nil.
func (t *transition) suspectKillBelowInit(main *skerryv1.Verdict) {
	end := t.Run.End
	killed := t.Status.Spec.GetInit() && end.Exit.Main != nil && ending.ReportsKill(int32(end.Exit.Main.Code))
	if !killed || end.Cause != ending.Requested || t.hasServed() {
		return
	}
	for _, s := range main.GetSuspicions() {
		t.Status.Suspicions = ending.MergeSuspicions(t.Status.Suspicions, &skerryv1.Suspicion{Cause: s.Cause, Detail: s.Detail, Deadline: true})
	}
}
