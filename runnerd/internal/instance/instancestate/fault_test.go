package instancestate

import (
	"testing"
	"time"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/internal/linux/exitcause"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/sandbox/supervisor"
)

func TestI12EveryEndHasAnOwner(t *testing.T) {
	cancelled, drain := exited(supervisor.KindCancelled), Stop{Cause: ending.Drain}
	mainEnded := Exited{Exit: supervisor.Exit{Kind: supervisor.KindCancelled, Cause: exitcause.MainEnded}}
	for _, c := range []struct {
		events []Event
		main   *skerryv1.Verdict
		want   string // the owner, the cause and the fault
	}{
		{[]Event{mainEnded}, &skerryv1.Verdict{Kind: skerryv1.VerdictExited}, "task exited "},
		{[]Event{mainEnded}, &skerryv1.Verdict{Kind: skerryv1.VerdictOOMKilled}, "limit memory "},
		{[]Event{mainEnded}, ending.Mark(&skerryv1.Verdict{}, ending.PilotEnded), "cluster pilot_ended pilot_ended"},
		{[]Event{exited(supervisor.KindTimedOut)}, nil, "limit timeout "},
		{[]Event{Delete{}, drain, cancelled}, nil, "caller requested "},
		{[]Event{drain, Delete{}, cancelled}, nil, "cluster drain drain"},
		{[]Event{mainEnded, drain}, nil, "task exited "},
		{[]Event{Fault{Cause: ending.HostMemory}, Delete{}, cancelled}, nil, "caller requested host_memory"},
		{[]Event{exited(supervisor.KindLost)}, nil, "cluster lost lost"},
		{[]Event{exited(supervisor.KindLost), Ended{}, Restart{}, exited(supervisor.KindStartFailed)}, nil, "task start_failed lost"},
	} {
		s := after(t, booted(t, fresh(&skerryv1.InstanceSpec{})), append(c.events, Ended{Main: c.main})...).Status
		if got := s.EndOwner + " " + s.EndCause + " " + s.Fault.GetCause(); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

func TestADrainsCauseSurvivesARestart(t *testing.T) {
	body, err := after(t, booted(t, fresh(&skerryv1.InstanceSpec{})), Stop{Cause: ending.Drain}).Encode()
	if err != nil {
		t.Fatal(err)
	}
	r, err := Decode(body)
	if err != nil {
		t.Fatal(err)
	}
	if s := after(t, r, Recovered{Exited: exited(supervisor.KindCancelled)}, Ended{}).Status; s.EndCause != ending.Drain {
		t.Error(s)
	}
}

func TestStartTimes(t *testing.T) {
	r := fresh(&skerryv1.InstanceSpec{})
	for i, e := range []Event{Start{Waited: instancerecord.Waits{Queue: time.Minute, Pull: 10 * time.Second}},
		Planned{Instance: r.Launch.Instance, Unpacking: 300 * time.Millisecond}, LayerCreated{}, Launching{}, Accepting{},
		Exited{}, Ended{}, Restart{}, Launching{}, Accepting{}} {
		r, _, _ = Next(r, e, now.Add(time.Duration(i)*time.Second))
	}
	if got := instancerecord.StartText(r.Status.StartTimes); got != "queue 1m1s, pull 10.7s, unpacking 300ms, boot 2s" {
		t.Error(got)
	}
}
