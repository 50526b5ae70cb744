package instancestate

import (
	"cmp"
	"time"

	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/internal/base/netfallback"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/sandbox/supervisor"
)

// Start begins the first run.
type Start struct {
	// ProxyOnly says why the runner cannot give the sandbox a router, or is "".
	ProxyOnly string
	// Tier is the runner's.
	Tier   string
	Waited instancerecord.Waits
}

func (e Start) apply(t *transition) error {
	if !t.Is("") {
		return t.NotRunning()
	}
	t.begin(e.ProxyOnly, e.Tier)
	t.Run.watch.queue, t.Run.watch.pull = e.Waited.Queue, e.Waited.Pull
	return nil
}

// Restart begins another run of a stopped instance.
type Restart struct {
	ProxyOnly string
	// Tier is the runner's.
	Tier string
	// Timeout is 0 for the original one.
	Timeout             time.Duration
	HoldMain, FilesOnly bool
	Key                 string
}

func (e Restart) apply(t *transition) error {
	if t.Deleting || !t.Is(skerryv1.InstanceStopped) {
		return t.NotRunning()
	}
	t.Main.Held, t.Main.FilesOnly = e.HoldMain, e.FilesOnly
	t.Launch.CheckVenv = false // whatever was installed in it, its files must stay within reach
	t.ResumeKey = cmp.Or(e.Key, t.ResumeKey)
	t.Launch.Timeout = cmp.Or(e.Timeout, time.Duration(t.Status.Spec.TimeoutS)*time.Second)
	t.begin(e.ProxyOnly, e.Tier)
	return nil
}

// begin forgets the previous run.
func (t *transition) begin(proxyOnly, tier string) {
	s := t.Status
	s.ProxyOnly, s.NetworkFallback = "", netfallback.Of(tier, t.Launch.HostNetwork)
	if s.Spec.HostNetwork { // it asked for that
		s.NetworkFallback = ""
	}
	t.requestChips()
	t.chooseRouter(proxyOnly)
	t.Main.Previous = cmp.Or(s.MainExecution, t.Main.Previous)
	t.Main.Execution, t.Main.Released = "", time.Time{}
	s.State, s.Detail = skerryv1.InstanceStarting, ""
	s.Started, s.Stopped, s.Expires = nil, nil, nil
	s.MainExecution, s.ExitCode, s.OomKilled, s.Health = "", nil, false, nil
	s.EndOwner, s.EndCause, t.StoppedBy = "", "", ""
	s.ImageWaitMs = 0
	t.HadCommand = false
	t.Preparing = true
	t.Run.watch = stopwatch{since: t.now}
	t.do(Boot)
}

// Waiting says what a start waits for.
type Waiting struct{ Detail string }

func (e Waiting) apply(t *transition) error {
	if t.Is(skerryv1.InstanceStarting) {
		t.Status.Detail = e.Detail
	}
	return nil
}

// WorkspaceFound has the epoch of the workspace that a start mounts. Spawning saves it.
type WorkspaceFound struct{ Epoch uint64 }

func (e WorkspaceFound) apply(t *transition) error {
	if t.Is(skerryv1.InstanceStarting) {
		t.Epoch = e.Epoch
	}
	return nil
}

// Launching follows the waits for the image, the client's files, the workspace and the chips. The timeout starts with it.
type Launching struct {
	// Execution is an unused id, for the main process.
	Execution string
	// WritesCopies is set if the sandbox can change a copy of its client's files.
	WritesCopies bool
}

func (e Launching) apply(t *transition) error {
	if !t.Is(skerryv1.InstanceStarting) {
		return nil
	}
	t.Status.Detail = ""
	t.Status.Started, t.Status.Expires = t.after(0), t.after(t.Launch.Timeout)
	t.lap(&t.Run.watch.queue)
	t.Copies.Unsaved = e.WritesCopies
	t.prepareService(e.Execution)
	return nil
}

// Spawning comes immediately before the supervisor exists, so that a later daemon finds it.
type Spawning struct {
	First bool
	// Unenforced becomes that field of the status.
	Unenforced map[string]string
}

func (e Spawning) apply(t *transition) error {
	if t.Is(skerryv1.InstanceStarting) {
		t.Run.First, t.Preparing = e.First, false
		t.Status.Unenforced = e.Unenforced
		t.do(Save)
	}
	return nil
}

// Accepting reports that the sandbox accepts commands.
type Accepting struct{}

func (Accepting) apply(t *transition) error {
	if !t.Live() || t.Run.Accepting {
		return nil
	}
	t.Run.Accepting = true
	t.recordStartTimes()
	t.runUnlessMainIsDue()
	if t.Status.Spec.Main != nil || t.Check != nil {
		t.do(Offer)
	}
	return nil
}

func (t *transition) runUnlessMainIsDue() {
	if t.Status.Spec.Main == nil || t.Main.Held {
		t.completeStart()
	}
}

func (t *transition) completeStart() {
	if t.Is(skerryv1.InstanceStarting) {
		t.Status.State, t.Status.Detail = skerryv1.InstanceRunning, ""
	}
}

// Recovered describes what a new daemon found of a live instance.
type Recovered struct {
	// Supervisor is "" if its files cannot be read.
	Supervisor supervisor.State
	// MainSubmitted is set if the journal has the main process, or may have it.
	MainSubmitted bool
	// Exited applies unless the supervisor runs, or the start is repeated.
	Exited    Exited
	ProxyOnly string
	// Tier is the runner's.
	Tier string
}

func (e Recovered) apply(t *transition) error {
	if !t.Live() {
		return nil
	}
	if e.MainSubmitted {
		t.Status.MainExecution = t.Main.Execution
	}
	// A reboot may have lost the supervisor's files, and a main process must not run twice.
	neverRan := (!t.MayHaveSupervisor() || e.Supervisor == supervisor.StateNeverStarted) && t.Status.MainExecution == ""
	switch {
	case neverRan && t.Is(skerryv1.InstanceStarting) && !t.Deleting:
		t.begin(e.ProxyOnly, e.Tier)
	case e.Supervisor != supervisor.StateRunning:
		return e.Exited.apply(t)
	case t.Deleting:
		t.do(Watch)
		return Delete{}.apply(t)
	default:
		t.do(Watch)
	}
	return nil
}
