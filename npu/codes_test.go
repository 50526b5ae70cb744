package npu

import (
	"sync/atomic"
	"testing"
	"time"
)

func TestOnlyAnAdminLiftsAQuarantineByCode(t *testing.T) {
	var resets atomic.Int32
	bothViews(t, countResets(&resets, 1), func(s *site) {
		s.lease("x", "t0")
		s.set(func() {
			s.chips[0].Fault = &Fault{Reason: ReasonUnhealthy, Event: "80818C00", Action: ActionQuarantine}
		})
		s.end("x", Succeeded, "UNHEALTHY 80818C00")
		s.after(time.Hour, "qfff")
		s.set(func() { s.chips[0].Fault = nil })
		s.restart()
		s.after(time.Hour, "qfff")
		s.wantResets(&resets, 0)
		if _, err := s.k.Drain("t0", false); err != nil {
			s.t.Fatal(err)
		}
		s.after(0, "ffff")
	})
}

func TestAScanFromBeforeAnUndrainQuarantinesNothing(t *testing.T) {
	onSite(t, func(s *site) {
		s.chips[0].Fault = &Fault{Reason: ReasonUnhealthy, Event: "80818C00", Action: ActionQuarantine}
	}, func(s *site) {
		s.after(time.Minute, "qfff")
		began := time.Now()
		slow, _ := s.Scan(t.Context())
		s.set(func() { s.chips[0].Fault = nil })
		time.Sleep(time.Millisecond) // virtual time must pass between the two
		if _, err := s.k.Drain("t0", false); err != nil {
			s.t.Fatal(err)
		}
		s.k.took(s.Name(), began, slow, nil)
		s.after(time.Hour, "ffff")
	})
}

func TestResetOfANeighborKeepsAQuarantineByCode(t *testing.T) {
	var resets atomic.Int32
	onSite(t, countResets(&resets, 1), func(s *site) {
		s.set(func() { s.chips[0].Fault = &Fault{Reason: ReasonUnhealthy, Action: ActionQuarantine} })
		s.lease("x", "t0") // before the next scan
		s.lease("y", "t1")
		s.wedge(ReasonUnusable, "t1")
		s.end("x", Succeeded, "UNHEALTHY ")
		s.end("y", Failed, wedged)
		s.after(time.Hour, "qfff")
		s.wantResets(&resets, 1)
	})
}

func TestTableDecidesAboutEvents(t *testing.T) {
	xid := func(seq uint64, code string) Event { return Event{seq, &Fault{Reason: ReasonUnhealthy, Event: code}} }
	onSite(t, func(s *site) {
		s.cfg.Codes = FaultTable{"xid 62": ActionIgnore, "Xid79": ActionQuarantine}
		s.chips[2].Readings.Events = []Event{xid(4, "Xid 79")} // from before the start
	}, func(s *site) {
		s.lease("x", "t0")
		s.set(func() {
			s.chips[0].Readings.Events = []Event{xid(5, "Xid 62")}
			s.chips[1].Readings.Events = []Event{xid(6, "Xid 79")}
		})
		s.end("x", Failed, "")
		s.after(time.Minute, "fqff")
	})
}

func TestTableDecidesForADriverWithoutOne(t *testing.T) {
	onSite(t, func(s *site) {
		s.cfg.Codes = FaultTable{"A": ActionQuarantine, "B": ActionIgnore}
		for i, code := range []string{"A", "B", "C"} {
			s.chips[i].Fault = &Fault{Reason: ReasonUnhealthy, Event: code}
		}
	}, func(s *site) {
		s.after(0, "qrwf") // this site's probe also fails with the fault
	})
}

func TestWhatAFaultSpoils(t *testing.T) {
	for action, want := range map[Action][2]bool{ActionProgram: {}, ActionDrain: {false, true}, ActionWithdraw: {true, true}, ActionQuarantine: {true, true}} {
		f := FaultTable{"A": action}.apply(&Fault{Event: "a", ByProgram: true})
		if got := [2]bool{f.Spoils(Succeeded), f.Spoils(Failed)}; got != want || f.Spoils(ContinuesAfterFailure) != want[1] {
			t.Errorf("%s: %v", action, got)
		}
	}
}

func TestI12AFailedTestProgramConfirmsASurvivableCode(t *testing.T) {
	code, unusable := &Fault{Reason: ReasonUnhealthy, Event: "A", Action: ActionDrain}, &Fault{Reason: ReasonUnusable}
	for _, f := range []*Fault{confirmed(code, unusable), confirmed(unusable, code)} {
		if f.Event != "A" || !f.Spoils(Succeeded) || weight(f) <= weight(code) {
			t.Errorf("got %+v", f)
		}
	}
	if confirmed(code, nil).Spoils(Succeeded) || confirmed(code, code).Spoils(Succeeded) {
		t.Error("the code alone is evidence")
	}
}

func TestI12ChipThatCannotBeReadAfterAFailure(t *testing.T) {
	unreadable := func(s *site, f *Fault) {
		s.set(func() {
			s.chips[0].Fault, s.chips[0].Health = f, HealthOK
			if f != nil {
				s.chips[0].Health = HealthUnknown
			}
		})
	}
	failed := &Fault{Reason: ReasonToolFailed, Code: 255}
	for outcome, want := range map[Outcome]string{Failed: "TOOL_FAILED ", Succeeded: ""} {
		bothViews(t, nil, func(s *site) {
			s.lease("x", "t0")
			unreadable(s, failed)
			s.end("x", outcome, want)
		})
	}
	bothViews(t, nil, func(s *site) {
		s.lease("once", "t0")
		unreadable(s, failed)
		time.AfterFunc(time.Second, func() { unreadable(s, nil) })
		s.end("once", Failed, "")
	})
	onSite(t, nil, func(s *site) {
		s.lease("instance", "t0")
		unreadable(s, failed)
		s.end("instance", ContinuesAfterFailure, "TOOL_FAILED ")
	})
}

func TestResetThatHitsTheHostWaitsForAllChips(t *testing.T) {
	var resets atomic.Int32
	onSite(t, func(s *site) {
		countResets(&resets, 1)(s)
		s.chips[0].ResetsHost = true
	}, func(s *site) {
		for _, id := range []DeviceID{"t0", "t1", "t2"} {
			s.lease(string(id), id)
		}
		s.wedge(ReasonUnusable, "t0")
		s.end("t1", Succeeded, "")
		s.end("t0", Failed, wedged)
		s.after(5*time.Minute, "qrhr")
		s.wantResets(&resets, 0)
		s.end("t2", Succeeded, "")
		s.after(5*time.Minute, "ffff")
		s.wantResets(&resets, 1)
	})
}
