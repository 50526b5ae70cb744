package npu

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// The PIDs of a site, by origin.
const (
	unknownPID = int(OriginUnknown)
	ownPID     = int(OriginOwn)
	outsidePID = int(OriginOutside)
	absentPID  = int(OriginAbsent)
)

// site is a shared host with two cards of two chips, and its keeper. The host's mu guards its fields.
type site struct {
	*host
	*memory
	t   *testing.T
	k   *Keeper
	cfg HealthConfig

	isolated, partial bool
	excluded          []Device
	// shallow and deep are the results of the two probes.
	shallow, deep    map[DeviceID]*Fault
	calls, exercises int
	health           []byte
	diskErr          error
}

// onSite runs a test in a bubble. prepare may be nil.
func onSite(t *testing.T, prepare, test func(*site)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := &site{host: newHost(4), memory: &memory{open: map[string]Grant{}}, t: t, shallow: map[DeviceID]*Fault{}, deep: map[DeviceID]*Fault{}}
		s.cfg.Origin = func(p Process, _ string) Origin { return Origin(p.PID) }
		for i := range s.chips {
			s.chips[i].IdleMemory, s.chips[i].NextEvent = 10, 5
			s.show(i, 5)
		}
		if prepare != nil {
			prepare(s)
		}
		s.restart()
		defer func() { s.k.Close() }()
		test(s)
	})
}

func (s *site) restart() {
	if s.k != nil {
		s.k.Close()
	}
	k, err := NewKeeper(s.t.Context(), KeeperConfig{Health: s.cfg}, []Driver{s}, s, func(_ context.Context, d Driver, device Device) *Fault {
		return d.Probe(device).Judge(0, nil)
	}, slog.New(slog.DiscardHandler))
	if err != nil {
		s.t.Fatal(err)
	}
	s.k = k
	k.Start(func(string) bool { return true })
	synctest.Wait()
}

func (s *site) Scan(context.Context) (scan Scan, _ error) {
	s.set(func() {
		s.calls++
		scan = Scan{Devices: slices.Clone(s.chips), Live: !s.isolated, Excluded: s.excluded, Partial: s.partial}
	})
	for i := range scan.Devices {
		if !scan.Live {
			scan.Devices[i].Readings, scan.Devices[i].Fault = Readings{}, nil
		}
	}
	return scan, nil
}

func (s *site) Probe(d Device) Probe {
	return Probe{Judge: func(int, []byte) (f *Fault) {
		s.set(func() { s.calls++; f = cmp.Or(s.shallow[d.ID], s.chips[d.Logic].Fault) })
		return f
	}, Read: func([]byte) (r Readings) {
		s.set(func() { r = s.chips[d.Logic].Readings })
		return r
	}}
}

func (s *site) Exercise(d Device) Probe {
	return Probe{Judge: func(int, []byte) (f *Fault) {
		s.set(func() { s.exercises++; f = s.deep[d.ID] })
		return f
	}}
}

func (s *site) Health(context.Context) ([]byte, error) { return s.health, nil }

func (s *site) SetHealth(_ context.Context, state []byte) (err error) {
	s.set(func() {
		if err = s.diskErr; err == nil {
			s.health = state
		}
	})
	return err
}

// show sets a chip's used memory and processes.
func (s *site) show(chip int, used int64, pids ...int) {
	r := Readings{MemoryUsed: &used}
	for _, pid := range pids {
		r.Processes = append(r.Processes, Process{PID: pid})
	}
	s.set(func() { s.chips[chip].Readings = r })
}

func (s *site) wedge(reason Reason, ids ...DeviceID) {
	for _, id := range ids {
		s.set(func() { s.deep[id] = &Fault{Reason: reason, Event: "507018"} })
	}
}

// after checks the first letters of the chips' states after some time.
func (s *site) after(d time.Duration, want string) {
	s.t.Helper()
	time.Sleep(d) // simulated time
	synctest.Wait()
	got := ""
	for _, status := range s.k.Devices() {
		got += string(status.State[0])
	}
	if got != want {
		s.t.Fatalf("after %s the chips are %s, want %s", d, got, want)
	}
}

func (s *site) lease(id string, want DeviceID) {
	s.t.Helper()
	if g, err := s.k.Acquire(s.t.Context(), request(id, 1)); err != nil || g.Devices[0].ID != want {
		s.t.Fatalf("got %v, %v; want %s", g.Devices, err, want)
	}
}

// end concludes and releases a lease, and checks its incidents.
func (s *site) end(id string, outcome Outcome, want string) {
	s.t.Helper()
	incidents, err := s.k.Conclude(s.t.Context(), id, outcome)
	s.k.Release(id)
	var got []string
	for _, in := range incidents {
		if in.Fault != nil {
			got = append(got, fmt.Sprint(in.Fault.Reason, " ", in.Fault.Event))
		}
		if in.Outsider {
			got = append(got, "outsider")
		}
	}
	if err != nil || strings.Join(got, ", ") != want {
		s.t.Fatalf("incidents %q, %v; want %q", got, err, want)
	}
	synctest.Wait()
}

// bothViews runs a test with chips that scans read, and with chips that only probes read.
func bothViews(t *testing.T, prepare, test func(*site)) {
	for name, isolated := range map[string]bool{"host": false, "sandbox": true} {
		t.Run(name, func(t *testing.T) {
			onSite(t, func(s *site) {
				if s.isolated = isolated; prepare != nil {
					prepare(s)
				}
			}, test)
		})
	}
}
