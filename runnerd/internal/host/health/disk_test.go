package health

import (
	"log/slog"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

type fakeDevice struct {
	errno, delay atomic.Int64
	busy, full   atomic.Bool
	writes       atomic.Uint64
	marks        atomic.Int64
}

func (f *fakeDevice) Probe() error {
	time.Sleep(time.Duration(f.delay.Swap(0)))
	if errno := f.errno.Load(); errno != 0 {
		return &os.PathError{Op: "write", Path: "/host/path", Err: syscall.Errno(errno)}
	}
	return nil
}

func (f *fakeDevice) Full() bool { return f.full.Load() }

func (f *fakeDevice) Writes() uint64 {
	if f.busy.Load() {
		f.writes.Add(1)
	}
	return f.writes.Load()
}

func runDisk(t *testing.T) (*Disk, *fakeDevice) {
	f := &fakeDevice{}
	f.writes.Store(1)
	d := NewDisk(f, slog.New(slog.DiscardHandler))
	go d.Run(t.Context(), func(string) { f.marks.Add(1) })
	synctest.Wait()
	return d, f
}

func TestDiskFailsWithinSecondsAndReturns(t *testing.T) {
	for name, c := range map[string]struct {
		errno              syscall.Errno
		delay              time.Duration
		busy, full, marked bool
		problem            string
	}{
		"EIO":            {errno: syscall.EIO, marked: true, problem: "the runner's disk fails: input/output error"},
		"read-only":      {errno: syscall.EROFS, marked: true, problem: "the runner's disk fails: read-only file system"},
		"hung":           {delay: time.Minute, problem: "the runner's disk does not respond"},
		"slow":           {delay: 10 * time.Second},
		"slow and busy":  {delay: time.Minute, busy: true},
		"full":           {full: true, marked: true},
		"user's quota":   {errno: syscall.EDQUOT, marked: true},
		"no memory":      {errno: syscall.ENOMEM},
		"no descriptors": {errno: syscall.EMFILE},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d, f := runDisk(t)
				began := time.Now()
				f.errno.Store(int64(c.errno))
				f.delay.Store(int64(c.delay))
				f.busy.Store(c.busy)
				f.full.Store(c.full)
				time.Sleep(15 * time.Second)
				if d.Problem() != c.problem || (d.Refusal() != nil) != (c.problem != "") || (f.marks.Load() > 0) != c.marked {
					t.Errorf("problem %q, refusal %v, %d marks", d.Problem(), d.Refusal(), f.marks.Load())
				}
				f.errno.Store(0)
				f.full.Store(false)
				time.Sleep(time.Minute)
				if d.Problem() != "" || (d.TroubleSince(began) != "") != c.marked || d.TroubleSince(time.Now()) != "" {
					t.Errorf("after the repair: problem %q, trouble %q", d.Problem(), d.TroubleSince(began))
				}
			})
		})
	}
}

func TestCheckDoesNotWaitForThePeriodicProbe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, f := runDisk(t)
		began, healthy := time.Now(), d.Check(t.Context())
		f.errno.Store(int64(syscall.EIO))
		if err := d.Check(t.Context()); healthy != nil || err == nil || time.Since(began) > 0 {
			t.Errorf("%v, then %v after %s", healthy, err, time.Since(began))
		}
	})
}

func TestStartStaysOffADiskThatIsAboutToCountAsHung(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, f := runDisk(t)
		f.delay.Store(int64(time.Minute))
		time.Sleep(probeEvery + doubtAfter)
		if d.Refusal() != nil || d.Admit(t.Context()) == nil {
			t.Error("the start was refused too early, or admitted")
		}
		time.Sleep(time.Minute)
	})
}

func TestStallWithoutCountersEscalatesSlowly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, f := runDisk(t)
		f.writes.Store(0)
		f.delay.Store(int64(10 * time.Minute))
		for _, c := range []struct {
			wait             time.Duration
			stalled, lasting bool
		}{{50 * time.Second, false, false}, {time.Minute, true, false}, {5 * time.Minute, true, true}, {5 * time.Minute, false, false}} {
			time.Sleep(c.wait)
			stall, trouble := d.StallSince(time.Now()), d.TroubleSince(time.Time{})
			if (stall != "") != c.stalled || (d.LastingProblem() != "") != c.lasting || trouble != "" {
				t.Errorf("%v: stall %q, lasting %q, trouble %q", c, stall, d.LastingProblem(), trouble)
			}
		}
	})
}

func TestOneErrorIsNotLasting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, f := runDisk(t)
		f.errno.Store(int64(syscall.EIO))
		err, first := d.Check(t.Context()), d.LastingProblem()
		time.Sleep(15 * time.Second)
		if err == nil || first != "" || d.LastingProblem() == "" {
			t.Errorf("%v; lasting: %q, then %q", err, first, d.LastingProblem())
		}
	})
}
