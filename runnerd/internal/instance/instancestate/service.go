package instancestate

import (
	"cmp"
	"time"

	"skerry.internal/internal/api/instancerecord"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/sandbox/supervisor"
)

// prepareService chooses the main process's id, which must be durable before it is submitted.
func (t *transition) prepareService(execution string) {
	if t.Main.Held {
		return
	}
	if t.Status.Spec.Main != nil {
		t.Main.Execution = execution
	}
	if t.Check != nil {
		t.Status.Health = &skerryv1.InstanceHealth{State: instancerecord.HealthStarting}
	}
}

func (t *transition) endService(exit supervisor.Exit, oomKilled bool) {
	s := t.Status
	if s.Health != nil {
		s.Health.State = instancerecord.Unhealthy
	}
	switch {
	case s.Spec.Main == nil:
	case exit.Main != nil:
		s.ExitCode, s.OomKilled = new(int32(exit.Main.Code)), oomKilled || exit.Main.OOMKilled || exit.HostMemory
	case s.MainExecution != "" && exit.Kind == supervisor.KindLost:
		s.ExitCode, s.OomKilled = new(int32(supervisor.CodeLost)), oomKilled
	default:
		s.ExitCode = new(int32(supervisor.CodeNotStarted))
	}
}

// Released reports whether the main process and the health check may start.
func (r *Record) Released() bool { return !r.Main.Held && !r.Run.Releasing }

// ReleaseMain starts a held main process, and saves its id together with the call's key. ReleaseDone must follow.
type ReleaseMain struct{ Execution, Key string }

func (e ReleaseMain) apply(t *transition) error {
	if err := t.CheckRunning(); err != nil || !t.Main.Held {
		return err
	}
	t.Main.Held, t.Main.Released = false, t.now
	t.Run.Releasing = true
	t.ResumeKey = cmp.Or(e.Key, t.ResumeKey)
	t.Status.State = skerryv1.InstanceStarting
	t.prepareService(e.Execution)
	t.do(Save)
	return nil
}

// ReleaseDone undoes a release that was not saved.
type ReleaseDone struct {
	Saved bool
	// PreviousKey is the ResumeKey before the release.
	PreviousKey string
}

func (e ReleaseDone) apply(t *transition) error {
	if !t.Run.Releasing {
		return nil
	}
	t.Run.Releasing = false
	if !e.Saved {
		t.Main.Held, t.Main.Released, t.Main.Execution = true, time.Time{}, ""
		t.ResumeKey = e.PreviousKey
		t.Status.Health = nil
	}
	t.runUnlessMainIsDue()
	return nil
}

// MainSubmitted reports that the engine has accepted the main process.
type MainSubmitted struct{}

func (MainSubmitted) apply(t *transition) error {
	if t.Live() {
		t.Status.MainExecution = t.Main.Execution
	}
	return nil
}

// MainRunning reports that the main process's program runs.
type MainRunning struct{}

func (MainRunning) apply(t *transition) error {
	t.completeStart()
	return nil
}

// Checks reports whether health checks should run now.
func (r *Record) Checks() bool {
	return r.Check != nil && r.Released() && r.Is(skerryv1.InstanceRunning) && r.Continues() && !r.Run.Freezing
}

// Checked has the health after a check. It is saved only if its state changes.
type Checked struct {
	Health *skerryv1.InstanceHealth
	// Freezes is that of the run when the check began. A check that was frozen does not count.
	Freezes int
}

func (e Checked) apply(t *transition) error {
	if !t.Checks() || e.Freezes != t.Run.Freezes {
		return nil
	}
	if e.Health.State != t.Status.Health.GetState() {
		t.do(Save)
	}
	t.Status.Health = e.Health
	return nil
}
