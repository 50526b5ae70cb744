package npu

import (
	"sync/atomic"
	"testing"
	"time"
)

const wedged = "PROGRAMS_FAIL 507018"

func TestBusyChipsAreNotLeased(t *testing.T) {
	others := func(s *site) {
		s.show(0, 6, outsidePID)
		s.show(1, 93)
		s.show(2, 25)
		s.chips[2].Readings.Processes = []Process{{PID: outsidePID, Display: true, Memory: 20}}
	}
	bothViews(t, others, func(s *site) {
		s.after(0, "bbff")
		if offered, free := s.k.Free(); offered != 4 || free != 2 {
			s.t.Errorf("%d of %d are free", free, offered)
		}
		s.lease("x", "t2")
		s.show(0, 5)
		s.after(2*time.Minute, "fbhf")
	})
	bothViews(t, func(s *site) { others(s); s.cfg.Share = true }, func(s *site) { s.after(0, "ffff") })
	bothViews(t, func(s *site) { others(s); s.cfg.IdleMemory = 95 }, func(s *site) { s.after(0, "bfff") })
}

func TestCheckBeforeLeaseFindsANewOutsider(t *testing.T) {
	bothViews(t, func(s *site) { s.cfg.CheckBeforeLease = true }, func(s *site) {
		s.show(0, 93)
		s.lease("x", "t1")
		s.after(0, "bhff")
	})
}

func TestSuccessfulLeaseAddsOneCallAndNoWait(t *testing.T) {
	bothViews(t, nil, func(s *site) {
		began := time.Now()
		s.set(func() { s.calls = 0 })
		s.lease("x", "t0")
		s.show(0, 93, absentPID) // not returned yet
		s.end("x", Succeeded, "")
		s.after(0, "ffff")
		s.set(func() {
			if s.calls != 2 || s.exercises > 0 || time.Since(began) > 0 {
				s.t.Errorf("%d calls with the probe, %d exercises, %s", s.calls, s.exercises, time.Since(began))
			}
		})
		s.after(31*time.Second, "ffff")
	})
}

func TestOutsidersDuringALease(t *testing.T) {
	for pid, want := range map[int]string{ownPID: "", unknownPID: "", outsidePID: "outsider", absentPID: "outsider"} {
		onSite(t, nil, func(s *site) {
			s.lease("x", "t0")
			s.show(0, 93, pid)
			s.after(time.Hour, "hfff")
			s.show(0, 5)
			s.restart()
			s.end("x", Succeeded, want)
			s.after(0, "ffff")
		})
	}
}

func TestI12FailureBesideAHiddenProcess(t *testing.T) {
	bothViews(t, nil, func(s *site) {
		s.lease("own", "t0")
		s.show(0, 93, absentPID)
		time.AfterFunc(30*time.Second, func() { s.show(0, 5) })
		s.end("own", Failed, "")

		s.lease("hidden", "t0")
		s.show(0, 93)
		s.wedge(ReasonUnusable, "t0") // for lack of memory
		s.end("hidden", Failed, "outsider")
		s.after(time.Hour, "bfff")
		s.set(func() { clear(s.deep) })
		s.show(0, 5)
		s.after(2*time.Minute, "ffff")
	})
}

func TestI12ChipThatAContainerTook(t *testing.T) {
	bothViews(t, nil, func(s *site) {
		s.lease("x", "t0")
		s.wedge(ReasonUnusable, "t0")
		s.set(func() { s.shallow["t0"] = &Fault{Reason: ReasonDeviceUsed} })
		s.end("x", Failed, "outsider")
		s.after(time.Hour, "bfff")
	})
}

func TestI12FaultDuringALease(t *testing.T) {
	alarm := &Fault{Reason: ReasonUnhealthy, Event: "80E01801"}
	bothViews(t, nil, func(s *site) {
		s.lease("short", "t0")
		s.set(func() { s.chips[0].Fault = alarm })
		s.end("short", Succeeded, "UNHEALTHY 80E01801")
		s.restart() // before the result was recorded
		s.end("short", Succeeded, "UNHEALTHY 80E01801")
		s.set(func() { s.chips[0].Fault = nil })
		s.after(2*time.Hour, "ffff")
		s.set(func() {
			if string(s.health) != "{}" {
				s.t.Errorf("left in the ledger: %s", s.health)
			}
		})
	})
	for fault, want := range map[*Fault]string{alarm: "UNHEALTHY 80E01801", {Reason: ReasonToolFailed}: ""} {
		onSite(t, nil, func(s *site) {
			s.lease("x", "t0")
			s.set(func() { s.chips[0].Fault = fault })
			s.after(time.Minute, "hfff")
			s.set(func() { s.chips[0].Fault = nil })
			s.restart()
			s.end("x", Succeeded, want)
		})
	}
}

func TestI12EventsOfTheProgramAndOfTheChip(t *testing.T) {
	program, hardware := &Fault{Reason: ReasonUnhealthy, Event: "31", ByProgram: true}, &Fault{Reason: ReasonUnhealthy, Event: "48"}
	for want, events := range map[string][]Event{"UNHEALTHY 31": {{4, hardware}, {5, program}}, "UNHEALTHY 48": {{5, program}, {6, hardware}, {7, program}}} {
		onSite(t, nil, func(s *site) {
			s.lease("x", "t0")
			s.set(func() { s.chips[0].Readings.Events = events })
			s.wedge(ReasonUnusable, "t0")
			s.end("x", Failed, want)
			s.after(0, "qfff")
		})
	}
}

func TestQuarantineLastsUntilAnAdminLiftsIt(t *testing.T) {
	for outcome, want := range map[Outcome]string{Failed: wedged, Stopped: ""} {
		bothViews(t, nil, func(s *site) {
			s.lease("x", "t0")
			s.wedge(ReasonUnusable, "t0", "t1")
			s.end("x", outcome, want)
			s.after(time.Minute, "qqff")
			s.set(func() { clear(s.deep) })
			s.restart()
			s.after(time.Hour, "qqff")
			if _, err := s.k.Drain("t0", false); err != nil {
				s.t.Fatal(err)
			}
			s.after(0, "fqff")
			s.restart()
			s.after(0, "fqff")
		})
	}
}

func TestBrokenToolkitDoesNotQuarantineTheHost(t *testing.T) {
	for _, reason := range []Reason{ReasonUnsupported, ReasonProbe, ReasonNoRuntime, ReasonUnusable} {
		onSite(t, nil, func(s *site) {
			s.wedge(reason, "t0", "t1", "t2", "t3")
			next, want := DeviceID("t0"), "ffff"
			if reason == ReasonUnusable {
				s.lease("first", "t0")
				s.lease("second", "t1")
				s.lease("third", "t2")
				s.lease("fourth", "t3")
				s.end("first", Failed, wedged)
				s.end("second", Failed, wedged)
				s.end("third", Failed, "")
				s.end("fourth", Failed, "")
				next, want = "t2", "qqff"
			}
			for range 3 {
				s.after(time.Minute, want)
				s.lease("x", next)
				s.end("x", Failed, "")
			}
		})
	}
}

func TestRuntimeThatFailsOnOneChip(t *testing.T) {
	onSite(t, nil, func(s *site) {
		s.wedge(ReasonNoRuntime, "t0")
		s.lease("x", "t0")
		s.end("x", Failed, wedged)
		s.after(time.Minute, "qfff")
	})
}

func TestI12OwnProcessThatTheDriverStillLists(t *testing.T) {
	for last, want := range map[Origin]string{OriginAbsent: "", OriginUnknown: "", OriginOwn: "outsider" /* another runner's */} {
		var ended atomic.Bool
		onSite(t, func(s *site) {
			s.cfg.Origin = func(Process, string) Origin {
				if ended.Load() {
					return last
				}
				return OriginOwn
			}
		}, func(s *site) {
			s.lease("x", "t0")
			s.show(0, 93, ownPID)
			s.after(time.Minute, "hfff")
			ended.Store(true)
			s.after(5*time.Minute, "hfff")
			s.end("x", Failed, want)
			s.after(2*time.Minute, "bfff")
			s.show(0, 5)
			s.after(2*time.Minute, "ffff")
		})
	}
}

func TestI12ChildThatEndedBetweenScans(t *testing.T) {
	onSite(t, nil, func(s *site) {
		s.lease("x", "t0")
		s.after(14*time.Second, "hfff")
		s.show(0, 93, absentPID)
		s.after(20*time.Second, "hfff")
		s.show(0, 5)
		s.end("x", Failed, "")
	})
}

func share(s *site) { s.cfg.Share = true }

func TestI12SharingStillTestsAChipAfterItsOwnMemory(t *testing.T) {
	for outcome, want := range map[Outcome]string{Failed: wedged, Stopped: ""} {
		bothViews(t, share, func(s *site) {
			s.lease("x", "t0")
			s.show(0, 93)
			s.wedge(ReasonUnusable, "t0")
			time.AfterFunc(20*time.Second, func() { s.show(0, 5) })
			s.end("x", outcome, want)
			s.after(2*time.Minute, "qfff")
		})
	}
}

func TestSharedChipIsNotTestedBesideAnOutsider(t *testing.T) {
	for name, c := range map[string]struct {
		before, during func(*site)
		want           string
		wait           time.Duration
	}{
		"listed":                  {func(*site) {}, func(s *site) { s.show(0, 93, outsidePID) }, "outsider", 0},
		"hidden before the lease": {func(s *site) { s.show(0, 50) }, func(s *site) { s.show(0, 93) }, "", 0},
		"hidden since the lease":  {func(*site) {}, func(s *site) { s.show(0, 93) }, "", memoryReturn},
	} {
		t.Run(name, func(t *testing.T) {
			onSite(t, func(s *site) { share(s); c.before(s) }, func(s *site) {
				s.lease("x", "t0")
				c.during(s)
				s.wedge(ReasonUnusable, "t0") // for lack of memory
				s.after(time.Minute, "hfff")
				began := time.Now()
				s.end("x", Failed, c.want)
				if waited := time.Since(began); waited != c.wait {
					s.t.Errorf("the result waited %s, want %s", waited, c.wait)
				}
				s.after(0, "ffff")
			})
		})
	}
}

func TestI12AlarmWhoseCodeBecomesUnreadable(t *testing.T) {
	const alarm = `npu-smi reports health "Alarm"`
	for later, want := range map[Fault]string{
		{Reason: ReasonUnhealthy, Detail: alarm}:                    "UNHEALTHY 80CB8009",
		{Reason: ReasonUnhealthy, Detail: alarm, Event: "80E01801"}: "UNHEALTHY 80E01801",
		{Reason: ReasonUnhealthy, Detail: "the GPU must be reset"}:  "UNHEALTHY ",
		{Reason: ReasonGone}: "GONE ",
	} {
		onSite(t, nil, func(s *site) {
			s.lease("x", "t0")
			s.set(func() {
				s.chips[0].Fault = &Fault{Reason: ReasonUnhealthy, Detail: alarm, Event: "80CB8009", ByProgram: true}
			})
			s.after(time.Minute, "hfff")
			s.set(func() { s.chips[0].Fault = &later })
			s.end("x", Failed, want)
		})
	}
}
