package instancestate

import (
	"maps"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"skerry.internal/internal/api/ending"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/sandbox/supervisor"
)

// commandEnd is one way for a command to end, with what the manual says about it.
type commandEnd struct {
	exit     supervisor.Exit
	deadline bool
}

func withCode(code int, deadline bool) commandEnd {
	return commandEnd{supervisor.Exit{Kind: supervisor.KindExited, Code: &code}, deadline}
}

var (
	commandEnds = []commandEnd{withCode(0, false), withCode(1, false), withCode(3, false), withCode(139, false),
		withCode(124, true), withCode(137, true), withCode(143, true),
		{supervisor.Exit{Kind: supervisor.KindSignaled, Signal: "SIGKILL"}, true},
		{supervisor.Exit{Kind: supervisor.KindSignaled, Signal: "SIGSEGV"}, false},
		{supervisor.Exit{Kind: supervisor.KindTimedOut}, true},
		{supervisor.Exit{Kind: supervisor.KindCancelled}, true},
		{supervisor.Exit{Kind: supervisor.KindOOMKilled}, false}}
	suspicionCauses = []string{ending.ImageWait, ending.DiskWait, ending.DeviceShared, ending.DeviceWarning, ending.IdleConnection, ending.MemoryKill}
)

// counts is the model of --fail-on-fault.
func (e commandEnd) counts(cause string) bool {
	failed := e.exit.Code == nil || *e.exit.Code != 0
	brokeAConnection := cause == ending.IdleConnection && failed
	return e.deadline || brokeAConnection || cause == ending.MemoryKill
}

// twins are two instances with the same commands and faults. Only one of them gets the suspicions.
type twins struct {
	plain, suspected *Record
	// fault is the first one. counted has the causes of all suspicions so far.
	fault   string
	counted map[string]bool
}

func next(t *rapid.T, r *Record, events ...Event) *Record {
	for _, e := range events {
		var err error
		r, _, err = Next(r, e, now)
		if err != nil {
			t.Fatalf("%#v: %v", e, err)
		}
	}
	return r
}

func (w *twins) both(t *rapid.T, events ...Event) {
	w.plain = next(t, w.plain, events...)
	w.suspected = next(t, w.suspected, events...)
}

// command ends one, with evidence and suspicions in any order.
func (w *twins) command(t *rapid.T) {
	end := rapid.SampledFrom(commandEnds).Draw(t, "end")
	_, plain := live.Outcome(end.exit)
	suspected, evidence := proto.CloneOf(plain), ""
	for range rapid.IntRange(0, 3).Draw(t, "incidents") {
		if rapid.IntRange(0, 5).Draw(t, "kind") > 0 {
			cause := rapid.SampledFrom(suspicionCauses).Draw(t, "suspicion")
			ending.Suspect(suspected, ending.Suspicion{Cause: cause, Detail: "detail"})
			w.counted[cause] = w.counted[cause] || end.counts(cause)
			continue
		}
		fault := live.Fault{Cause: rapid.SampledFrom(ending.Faults()).Draw(t, "fault"), Detail: "detail"}
		fault.Mark(plain)
		fault.Mark(suspected)
		if evidence == "" {
			evidence = fault.Cause
		}
	}
	w.suspected = next(t, w.suspected, Suspected(suspected.Suspicions))
	suspected.Suspicions = nil
	owner, cause := ending.OfVerdict(suspected)
	if !proto.Equal(plain, suspected) || (owner == ending.Cluster) != (evidence != "") || evidence != "" && cause != evidence {
		t.Fatalf("with the evidence %q, the verdict is %v, and without suspicions %v", evidence, suspected, plain)
	}
	w.both(t, CommandEnded{})
	if evidence != "" {
		w.both(t, Fault{Cause: evidence})
		if w.fault == "" {
			w.fault = evidence
		}
	}
}

// stopAndResume checks that a requested stop stays the caller's.
func (w *twins) stopAndResume(t *rapid.T) {
	w.both(t, Stop{Cause: ending.Requested}, exited(supervisor.KindCancelled), Ended{})
	w.check(t)
	if owner := w.suspected.Status.EndOwner; owner != ending.Caller {
		t.Fatalf("the stop belongs to %q", owner)
	}
	w.both(t, Restart{}, Launching{Execution: "ex"}, Spawning{}, Accepting{})
}

// restartDaemon keeps only what the journal has of the status.
func (w *twins) restartDaemon(t *rapid.T) {
	body, err := w.suspected.Encode()
	if err != nil {
		t.Fatal(err)
	}
	stored, err := Decode(body)
	if err != nil {
		t.Fatal(err)
	}
	stored.Run = w.suspected.Run
	w.suspected = stored
}

func (w *twins) check(t *rapid.T) {
	status, counted := proto.CloneOf(w.suspected.Status), map[string]bool{}
	for _, s := range status.Suspicions {
		counted[s.Cause] = s.Deadline
	}
	if len(counted) != len(status.Suspicions) || !maps.Equal(counted, w.counted) {
		t.Fatalf("the suspicions are %v, want %v", status.Suspicions, w.counted)
	}
	status.Suspicions = nil
	if !proto.Equal(status, w.plain.Status) || status.Fault.GetCause() != w.fault {
		t.Fatalf("with the fault %q, the instance is %v, and without suspicions %v", w.fault, status, w.plain.Status)
	}
}

func TestI12EvidenceReplacesAResultAndASuspicionOnlyAnnotatesIt(t *testing.T) {
	start := booted(t, fresh(&skerryv1.InstanceSpec{}))
	rapid.Check(t, func(t *rapid.T) {
		w := &twins{plain: start, suspected: start, counted: map[string]bool{}}
		t.Repeat(map[string]func(*rapid.T){"command": w.command, "stop and resume": w.stopAndResume, "restart": w.restartDaemon, "": w.check})
	})
}

func TestI12OnlyAKilledJobsStopLooksLikeADeadline(t *testing.T) {
	for _, signal := range []string{"", "SIGKILL"} {
		for _, events := range [][]Event{nil, {CommandEnded{}}} {
			r := after(t, booted(t, fresh(&skerryv1.InstanceSpec{})), events...)
			if got, want := r.StopCutsOff(&skerryv1.Verdict{Signal: signal}), signal != "" && events == nil; got != want {
				t.Errorf("with the signal %q after %#v: got %v", signal, events, got)
			}
		}
	}
}
