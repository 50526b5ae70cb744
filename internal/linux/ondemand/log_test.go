package ondemand

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// logged has both ends of a log, on virtual time.
type logged struct {
	*Log
	server *Server
	dir    string
	began  time.Time
}

func withLog(t *testing.T, test func(*testing.T, logged)) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		own, theirs, err := createLog(dir)
		must(t, err)
		defer own.Close()
		defer theirs.Close()
		test(t, logged{&Log{file: theirs}, &Server{log: own}, dir, time.Now()})
	})
}

func (l logged) wait(d time.Duration) {
	began := time.Now()
	l.Begin()
	time.Sleep(d)
	l.StillWaiting(began)
	l.End()
}

func (l logged) since(from time.Time) Report { return Examine(l.dir, from, time.Time{}) }

// The model adds up the time during which any read waits.
func TestTheLogAgreesWithAModel(t *testing.T) {
	for seed := range uint64(10) {
		withLog(t, func(t *testing.T, l logged) {
			random := rand.New(rand.NewPCG(seed, 0))
			times, sums, reads := []time.Time{l.began}, []time.Duration{0}, 0
			for i := range 200 {
				if reads > 0 && random.IntN(3) > 0 {
					l.End()
					reads--
				} else {
					l.Begin()
					reads++
				}
				step := time.Duration(11+random.IntN(5000)) * time.Millisecond // shorter pauses join two waits
				time.Sleep(step)
				times, sums = append(times, time.Now()), append(sums, sums[i]+step*time.Duration(min(reads, 1)))
				to := random.IntN(len(times))
				from := random.IntN(to + 1)
				if got, want := Examine(l.dir, times[from], times[to]).Waited, sums[to]-sums[from]; (got - want).Abs() > time.Microsecond {
					t.Fatalf("seed %d: waited %v from step %d to %d, want %v", seed, got, from, to, want)
				}
			}
		})
	}
}

func TestTheSumSurvivesJoinedWaitsAndAFullLog(t *testing.T) {
	for _, pause := range []time.Duration{time.Millisecond, time.Hour} {
		withLog(t, func(t *testing.T, l logged) {
			const reads = maxRecords + 100
			for range reads {
				l.wait(time.Second)
				time.Sleep(pause)
			}
			if got := l.since(l.began).Waited.Round(time.Millisecond); got != reads*time.Second {
				t.Errorf("with pauses of %v, it waited %v", pause, got)
			}
		})
	}
}

func TestI12AFailedReadIsAFaultAndAWaitIsNot(t *testing.T) {
	const run = 100 * time.Second
	for name, c := range map[string]struct {
		event           func(logged)
		fault, longWait bool
		// lasts is set if later commands have the fault too.
		lasts bool
	}{
		"nothing":     {event: func(logged) {}},
		"short wait":  {event: func(l logged) { l.wait(4999 * time.Millisecond) }},
		"5% of waits": {event: func(l logged) { l.wait(5001 * time.Millisecond) }, longWait: true},
		"stall":       {event: func(l logged) { l.wait(10 * time.Second) }, longWait: true},
		"failure":     {event: func(l logged) { l.Fail() }, fault: true},
		"end": {event: func(l logged) {
			l.file.Close()
			l.server.Dismiss()
		}, fault: true, lasts: true},
		"dismissal": {event: func(l logged) {
			l.server.Dismiss()
			l.file.Close()
		}},
	} {
		withLog(t, func(t *testing.T, l logged) {
			time.Sleep(time.Minute)
			c.event(l)
			time.Sleep(run - time.Since(l.began))
			if r := l.since(l.began); (r.Fault() != "") != c.fault || (r.LongWait() != "") != c.longWait {
				t.Errorf("%s: the fault is %q, and the long wait %q", name, r.Fault(), r.LongWait())
			}
			earlier := Examine(l.dir, l.began, l.began.Add(time.Second))
			later := l.since(time.Now().Add(-time.Second))
			if earlier.Fault()+earlier.LongWait()+later.LongWait() != "" || (later.Fault() != "") != c.lasts {
				t.Errorf("%s: an earlier command has the report %+v, and a later one %+v", name, earlier, later)
			}
		})
	}
}

func TestI12FirstReadsAreNoLongWait(t *testing.T) {
	for waited, want := range map[time.Duration]bool{300 * time.Millisecond: false, 899 * time.Millisecond: false, 900 * time.Millisecond: true} {
		if got := (Report{Waited: waited, period: 2 * time.Second}).LongWait(); (got != "") != want {
			t.Errorf("a wait of %v is described as %q", waited, got)
		}
	}
}
