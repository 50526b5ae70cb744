package instancestate

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/internal/linux/exitcause"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/instance/healthcheck"
	"skerry.internal/sandbox/supervisor"
)

var now = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

func fresh(spec *skerryv1.InstanceSpec) *Record {
	return &Record{Status: &skerryv1.Instance{Id: "in", Spec: spec}, Launch: live.Launch{Timeout: time.Hour, Instance: &live.Instance{Sandbox: &live.InstanceSandbox{}}}}
}

func after(t *testing.T, r *Record, events ...Event) *Record {
	t.Helper()
	for _, e := range events {
		var err error
		if r, _, err = Next(r, e, now); err != nil {
			t.Fatalf("%#v: %v", e, err)
		}
	}
	return r
}

func booted(t *testing.T, r *Record) *Record {
	t.Helper()
	return after(t, r, Start{}, LayerCreated{}, Launching{Execution: "ex"}, Spawning{First: true}, Accepting{})
}

func exited(kind supervisor.Kind) Exited { return Exited{Exit: supervisor.Exit{Kind: kind}} }

// columns are the states. The second to the sixth are public as "running", except for "paused".
var columns = []string{"starting", "running", "main process held", "paused", "stop requested", "sandbox exited", "stopped", "failed", "being deleted"}

// Each cell has the next state, if it differs, and the effects. "." is neither, and "no" is a refusal.
var transitions = []struct {
	event Event
	want  string
}{
	{Start{}, "no no no no no no no no no"},
	{Restart{}, "no no no no no no starting,boot no no"},
	{Grant{Token: "tk"}, "save save save save save save save save save"},
	{Waiting{}, ". . . . . . . . ."},
	{WorkspaceFound{}, ". . . . . . . . ."},
	{Planned{Instance: &live.Instance{Sandbox: &live.InstanceSandbox{}}}, ". . . . . . . . ."},
	{LayerCreated{}, ". . . . . . . . ."},
	{Reopened{}, ". . . . . . . . ."},
	{EmulatedCommandEnded{Verdict: &skerryv1.Verdict{Kind: skerryv1.VerdictTimedOut}}, "save save save save save save save save ."},
	{EmulatedCommandEnded{Verdict: &skerryv1.Verdict{Kind: skerryv1.VerdictExited}}, ". . . . . . . . ."},
	{Suspected{{Cause: ending.ImageWait}}, "save save save save save save save save ."},
	{CommandEnded{}, ". . . . . . . . ."},
	{ImageWaited{Total: time.Second}, ". . . . . . . . ."},
	{Launching{Execution: "ex"}, ". . . . . . . . ."},
	{Spawning{}, "save . . . . . . . ."},
	{Accepting{}, "running,offer . . . . . . . ."},
	{MainSubmitted{}, ". . . . . . . . ."},
	{MainRunning{}, "running . . . . . . . ."},
	{ReleaseMain{}, "no . starting,save no no no no no no"},
	{ReleaseDone{}, ". . . . . . . . ."},
	{Checked{Health: &skerryv1.InstanceHealth{State: instancerecord.Healthy}}, ". save . . . save . . ."},
	{Freeze{}, "no freeze freeze freeze no no no no no"},
	{FreezeDone{}, ". . . . . . . . ."},
	{FreezeDone{Thaw: true}, "thaw thaw thaw thaw thaw thaw . . ."},
	{Paused{}, ". paused,save paused,save save paused,save paused,save . . ."},
	{Thaw{}, "no thaw thaw thaw no no no no no"},
	{Resumed{}, ". save save running,save save save . . ."},
	{Renew{}, "no deadline deadline deadline no no no no no"},
	{Renewed{}, "save save save save save save . . ."},
	{Filter{}, "no" + strings.Repeat(" network,save", 8)},
	{Connect{To: &skerryv1.InstanceNetwork{}}, strings.Repeat("save,relink ", 6) + "save save no"},
	{SetLimits{To: &skerryv1.InstanceLimits{}}, "no save save save save save save no no"},
	{KeyUsed{Key: "k"}, strings.Repeat("save ", 9)},
	{CopiesFilled{}, ". . . . . . . . ."},
	{CopyAccessed{}, ". . . . . . . . ."},
	{CopiesSaved{}, strings.Repeat("save ", 9)},
	{UseRevision{}, ". . . . . . . . ."},
	{UseRevision{Revision: "rev"}, "no no no no no no save no no"},
	{Imported{}, strings.Repeat("save ", 9)},
	{Measured{Bytes: 1}, ". . . . . . save . ."},
	{Tick{}, "stop hold hold stop . hold remove remove remove"},
	{Stop{}, "stop stop stop stop stop stop . . ."},
	{Stop{Cause: ending.Drain}, "stop,save stop,save stop,save stop,save stop stop . . ."},
	{Fault{Cause: ending.HostMemory}, "save save save save save . . . ."},
	{Delete{}, "stop stop stop stop stop stop . . ."},
	{Exited{}, "finish finish finish finish finish . . . ."},
	{Ended{}, ". . . . . stopped,save . . ."},
	{Recovered{Supervisor: supervisor.StateRunning}, "watch watch watch watch watch watch . . ."},
	{Recovered{Supervisor: supervisor.StateNeverStarted}, "boot finish finish finish finish . . . ."},
	{Recovered{}, "finish finish finish finish finish . . . ."},
}

func TestEveryEventInEveryState(t *testing.T) {
	first := fresh(&skerryv1.InstanceSpec{OnTimeout: skerryv1.OnTimeoutPause, LeaseNpu: 1})
	first.Check = &healthcheck.Check{}
	held := *first
	held.Main.Held = true
	running := booted(t, first)
	stopped := after(t, running, Exited{}, Ended{Keep: time.Hour})
	states := []*Record{after(t, first, Start{}, LayerCreated{}, Launching{}, Spawning{}), running, booted(t, &held), after(t, running, Paused{}),
		after(t, running, Stop{}), after(t, running, Exited{}), stopped, after(t, first, Start{}, Exited{}, Ended{Keep: time.Hour}), after(t, stopped, Delete{})}
	for _, c := range transitions {
		var got []string
		for _, r := range states {
			before := describe(t, r)
			next, effects, err := Next(r, c.event, now.Add(2*time.Hour))
			var cell []string
			if err != nil {
				cell = append(cell, "no")
			}
			if !next.Is(r.Status.State) {
				cell = append(cell, next.Status.State)
			}
			for _, e := range effects {
				cell = append(cell, string(e))
			}
			got = append(got, cmp.Or(strings.Join(cell, ","), "."))
			if describe(t, r) != before || err != nil && next != r {
				t.Errorf("%T changed the record that it was given", c.event)
			}
		}
		want := strings.Fields(c.want)
		if len(want) != len(columns) {
			t.Fatalf("%T needs a cell for each of %q", c.event, columns)
		}
		for i, state := range columns {
			if got[i] != want[i] {
				t.Errorf("%T in state %q: got %q, want %q", c.event, state, got[i], want[i])
			}
		}
	}
}

func describe(t *testing.T, r *Record) string {
	t.Helper()
	body, err := r.Encode()
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint(string(body), r.Run, r.Run.Stop, r.Run.End)
}

func TestTheTableHasEveryEvent(t *testing.T) {
	tested, declared := map[string]bool{}, 0
	for _, c := range transitions {
		tested[reflect.TypeOf(c.event).Name()] = true
	}
	files, _ := filepath.Glob("*.go")
	for _, name := range files {
		source, _ := os.ReadFile(name)
		for _, method := range regexp.MustCompile(`(\w+)\) apply\(`).FindAllSubmatch(source, -1) {
			declared++
			if !tested[string(method[1])] {
				t.Errorf("add a row for %s to transitions", method[1])
			}
		}
	}
	if declared < len(tested) {
		t.Errorf("found only %d of %d events in the source", declared, len(tested))
	}
}

func TestHowARunEnds(t *testing.T) {
	type spec = skerryv1.InstanceSpec
	main := &skerryv1.MainProcess{}
	mainEnded := Exited{Exit: supervisor.Exit{Kind: supervisor.KindCancelled, Cause: exitcause.MainEnded}}
	if err := json.Unmarshal([]byte(`{"code":3}`), &mainEnded.Exit.Main); err != nil { // its type has no exported name
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		spec   *spec
		events []Event
		want   string
	}{
		"first request stands": {&spec{}, []Event{Stop{Cause: ending.Disk}, Stop{Cause: ending.Requested}, Exited{}}, "disk stopped 24h0m0s"},
		"request after exit":   {&spec{}, []Event{exited(supervisor.KindOOMKilled), Stop{Cause: ending.Requested}}, "memory stopped 24h0m0s"},
		"earlier daemon":       {&spec{}, []Event{exited(supervisor.KindCancelled)}, "requested stopped 24h0m0s"},
		"quota":                {&spec{}, []Event{exited(supervisor.KindQuotaExceeded)}, "disk stopped 24h0m0s"},
		"reboot":               {&spec{}, []Event{Exited{Exit: supervisor.Exit{Cause: exitcause.HostRestarted}}}, "reboot stopped 24h0m0s"},
		"files lost":           {&spec{}, []Event{Exited{FilesLost: true}}, "lost failed 24h0m0s"},
		"first start fails":    {&spec{Ephemeral: true}, []Event{exited(supervisor.KindStartFailed)}, "start_failed failed 24h0m0s"},
		"later start fails":    {&spec{}, []Event{Exited{}, Ended{}, Restart{}, exited(supervisor.KindStartFailed)}, "start_failed stopped 24h0m0s"},
		"ephemeral":            {&spec{Ephemeral: true}, []Event{exited(supervisor.KindCancelled)}, "requested stopped removed"},
		"deleted at timeout":   {&spec{OnTimeout: skerryv1.OnTimeoutDelete}, []Event{exited(supervisor.KindTimedOut)}, "timeout stopped removed"},
		"kept if paused":       {&spec{OnTimeout: skerryv1.OnTimeoutDelete}, []Event{Paused{}, exited(supervisor.KindTimedOut)}, "timeout stopped 24h0m0s"},
		"exit code is kept":    {&spec{Ephemeral: true, Main: main}, []Event{MainSubmitted{}, mainEnded}, "exited stopped 1m0s 3"},
		"main process lost":    {&spec{Main: main}, []Event{MainSubmitted{}, exited(supervisor.KindLost)}, fmt.Sprint("lost stopped 24h0m0s ", supervisor.CodeLost)},
		"main never submitted": {&spec{Main: main}, []Event{exited(supervisor.KindLost)}, fmt.Sprint("lost stopped 24h0m0s ", supervisor.CodeNotStarted)},
	} {
		r := after(t, booted(t, fresh(c.spec)), c.events...)
		ended, effects, _ := Next(r, Ended{Keep: 24 * time.Hour}, now)
		fate := ended.Status.Expires.AsTime().Sub(now).String()
		if ended.Deleting && slices.Contains(effects, Remove) {
			fate = "removed"
		}
		got := r.Run.End.Cause + " " + ended.Status.State + " " + fate
		if code := ended.Status.ExitCode; code != nil {
			got += fmt.Sprint(" ", *code)
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestADeletionKillsTheSandboxOfAnEarlierDaemon(t *testing.T) {
	r := booted(t, fresh(&skerryv1.InstanceSpec{}))
	r.Deleting = true
	next, effects, _ := Next(r, Recovered{Supervisor: supervisor.StateRunning}, now)
	if !slices.Equal(effects, []Effect{Watch, StopSandbox}) || !next.Run.Stop.Kill {
		t.Errorf("%v, %+v", effects, next.Run.Stop)
	}
}

func TestTheStoredFormatStays(t *testing.T) {
	const body = `{"status":"CgJpbg==","launch":{"argv":null,"timeout":1},"main":{"held":true,"execution":"ex"},"request":"AQ==","epoch":2,"resume_key":"k",` +
		`"group":"g","volumes":["v"],"named":["n"],"copies":{"held":true,"unsaved":true},"created":true,"base":"b","brought":3,"disk_limit":4,` +
		`"copied":{"bytes":5,"entries":6},"allowed":{"bytes":7,"entries":8},"deleting":true}`
	r, err := Decode([]byte(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Run.Accepting = true
	if again, _ := r.Encode(); string(again) != body || r.Status.Id != "in" {
		t.Errorf("got %s", again)
	}
}

func TestI11AnImportedInstanceHasHadItsFirstRun(t *testing.T) {
	r := fresh(&skerryv1.InstanceSpec{})
	r.Status.State, r.Deleting = skerryv1.InstanceStopped, true
	if r = after(t, r, LayerCreated{}, Imported{}, Restart{}); r.FirstRun {
		t.Error("a resume that fails would discard its files")
	}
}
