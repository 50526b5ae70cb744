package npu

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"skerry.internal/internal/base/pause"
)

// countResets configures a reset that takes a minute, and fixes the chips at one try.
func countResets(n *atomic.Int32, fixesAt int32) func(*site) {
	return func(s *site) {
		s.cfg.Reset = func(ctx context.Context, _ Device) error {
			if try := n.Add(1); pause.For(ctx, time.Minute) && try == fixesAt {
				s.set(func() { clear(s.deep); s.chips[0].Fault = nil })
			}
			return nil
		}
	}
}

func (s *site) wantResets(n *atomic.Int32, want int32) {
	s.t.Helper()
	if got := n.Load(); got != want {
		s.t.Fatalf("%d resets, want %d", got, want)
	}
}

func TestResetWaitsForTheCard(t *testing.T) {
	var n atomic.Int32
	onSite(t, countResets(&n, 2), func(s *site) {
		s.lease("x", "t0")
		s.lease("neighbor", "t1")
		s.wedge(ReasonUnusable, "t0")
		s.end("x", Failed, wedged)
		s.after(time.Hour, "qhff")
		s.wantResets(&n, 0)
		s.end("neighbor", Succeeded, "")
		for range 130 {
			s.after(time.Second, "qrff")
		}
		s.after(time.Minute, "ffff")
		s.wantResets(&n, 2)
	})
}

func TestResetGivesUpAcrossRestarts(t *testing.T) {
	var n atomic.Int32
	onSite(t, countResets(&n, 0), func(s *site) {
		s.lease("x", "t0")
		s.wedge(ReasonUnusable, "t0")
		s.end("x", Failed, wedged)
		s.after(30*time.Second, "qrff")
		s.restart()
		s.after(ResetTimeout/2, "qrff") // the command may still run
		s.wantResets(&n, 1)
		s.after(time.Hour, "qfff")
		s.restart()
		s.after(time.Hour, "qfff")
		s.wantResets(&n, 3)
	})
}

func TestAResetThatOutlivesItsDaemonIsNotRepeated(t *testing.T) {
	var n atomic.Int32
	onSite(t, countResets(&n, 1), func(s *site) {
		s.lease("x", "t0")
		s.wedge(ReasonUnusable, "t0")
		s.end("x", Failed, wedged)
		s.after(30*time.Second, "qrff")
		s.restart()
		s.set(func() { clear(s.deep) }) // the command has fixed the chip
		s.after(ResetTimeout/2, "qrff")
		s.after(time.Hour, "ffff")
		s.wantResets(&n, 1)
	})
}

func TestResetOfALastingAlarm(t *testing.T) {
	var n atomic.Int32
	onSite(t, countResets(&n, 1), func(s *site) {
		s.set(func() { s.chips[0].Fault = &Fault{Reason: ReasonUnhealthy} })
		s.after(time.Minute, "wfff")
		s.after(time.Hour, "ffff")
		s.wantResets(&n, 1)
	})
}

func TestNoResetWhileTheCardMayBeUsed(t *testing.T) {
	for name, prevent := range map[string]func(*site){
		"an outsider":             func(s *site) { s.show(1, 5, outsidePID) },
		"a hidden one, sharing":   func(s *site) { s.show(1, 93); s.cfg.Share = true },
		"an idle container":       func(s *site) { s.shallow["t1"] = &Fault{Reason: ReasonDeviceUsed} },
		"no readings":             func(s *site) { s.chips[1].Readings = Readings{} },
		"a chip outside npu.only": func(s *site) { s.excluded = []Device{{ID: "t9", Card: 0}} },
		"a device cgroup":         func(s *site) { s.partial = true },
		"scans in sandboxes":      func(s *site) { s.isolated = true },
		"a drained chip":          func(s *site) { s.drained = []DeviceID{"t1"} },
		"a full disk":             func(s *site) { s.diskErr = errors.New("full") },
		"a reset of all cards":    func(s *site) { s.show(3, 93); s.cfg.ResetHost = true },
	} {
		t.Run(name, func(t *testing.T) {
			var n atomic.Int32
			onSite(t, func(s *site) {
				countResets(&n, 1)(s)
				s.health = []byte(`{"Chips": {"t0": {"Quarantine": {"Reason": "PROGRAMS_FAIL"}}}}`)
				prevent(s)
			}, func(s *site) {
				time.Sleep(time.Hour) // simulated time
				s.wantResets(&n, 0)
				if status := s.k.Devices()[0]; status.State != StateQuarantined {
					t.Errorf("%+v", status)
				}
			})
		})
	}
}

func TestAlarmDuringALeaseBlocksNoOtherChip(t *testing.T) {
	var n atomic.Int32
	onSite(t, func(s *site) { countResets(&n, 1)(s); s.cfg.ResetHost = true }, func(s *site) {
		s.lease("x", "t0")
		s.set(func() { s.chips[0].Fault = &Fault{Reason: ReasonUnhealthy, Event: "80CB8009", ByProgram: true} })
		s.after(5*time.Minute, "hfff")
		s.end("x", Failed, "UNHEALTHY 80CB8009")
		s.after(50*time.Second, "wfff")
		s.set(func() { s.chips[0].Fault = nil })
		s.after(time.Hour, "ffff")
		s.wantResets(&n, 0)
	})
}

func TestResetIdlesNoChipBesideALongLease(t *testing.T) {
	var n atomic.Int32
	onSite(t, func(s *site) { countResets(&n, 1)(s); s.cfg.ResetHost = true }, func(s *site) {
		s.lease("x", "t0")
		s.lease("long", "t1")
		s.wedge(ReasonUnusable, "t0")
		s.end("x", Failed, wedged)
		s.after(time.Minute, "qhrr")
		s.after(time.Hour, "qhff")
		s.wantResets(&n, 0)
		s.end("long", Succeeded, "")
		s.after(time.Hour, "ffff")
		s.wantResets(&n, 1)
	})
}

// withContainer quarantines t0, and lets an idle container open a chip.
func withContainer(n *atomic.Int32, id DeviceID) func(*site) {
	return func(s *site) {
		countResets(n, 1)(s)
		s.cfg.ResetHost = true
		s.health = []byte(`{"Chips": {"t0": {"Quarantine": {"Reason": "PROGRAMS_FAIL"}}}}`)
		s.shallow[id] = &Fault{Reason: ReasonDeviceUsed}
	}
}

func TestResetIdlesNoChipBesideAContainer(t *testing.T) {
	var n atomic.Int32
	onSite(t, withContainer(&n, "t1"), func(s *site) {
		s.after(2*time.Minute, "qbff")
		s.lease("x", "t2")
		for range 120 {
			s.after(10*time.Second, "qbhf")
		}
		s.end("x", Succeeded, "")
		s.set(func() { clear(s.shallow) })
		s.after(5*time.Minute, "ffff")
		s.wantResets(&n, 1)
	})
}

func TestPostponedResetBacksOff(t *testing.T) {
	var n atomic.Int32
	onSite(t, withContainer(&n, "t0"), func(s *site) { // only the reset probes a quarantined chip
		s.after(20*time.Second, "qrrr") // the first attempt, at the second scan
		for _, minutes := range []time.Duration{5, 10, 20, 40, 80, 120, 120} {
			s.after(minutes*time.Minute/2, "qfff")
			s.after(minutes*time.Minute/2, "qrrr")
		}
		s.set(func() { clear(s.shallow) })
		s.after(125*time.Minute, "ffff")
		s.wantResets(&n, 1)

		s.lease("x", "t0")
		s.wedge(ReasonUnusable, "t0")
		s.end("x", Failed, wedged)
		s.set(func() { s.shallow["t0"] = &Fault{Reason: ReasonDeviceUsed} })
		s.after(time.Minute, "qfff")
		s.set(func() { clear(s.shallow); clear(s.deep) })
		s.after(10*time.Minute, "ffff") // a new fault starts with the shortest delay
		s.wantResets(&n, 2)
	})
}
