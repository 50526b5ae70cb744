package main

import (
	"strings"
	"testing"
	"time"
)

const bubbleTests = `package p

import (
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func together(t *testing.T, step func()) {
	runtime.GOMAXPROCS(4)
	synctest.Test(t, func(*testing.T) {
		var all sync.WaitGroup
		for range 8 {
			all.Go(func() {
				for range 5000 {
					step()
				}
			})
		}
		all.Wait()
	})
}

func TestDueChannels(t *testing.T) { together(t, func() { <-time.After(0) }) }

func TestDueFunctions(t *testing.T) {
	together(t, func() {
		fired := make(chan struct{})
		time.AfterFunc(0, func() { close(fired) })
		<-fired
	})
}

// The detector can miss two accesses at the same instant, so the race is repeated.
func TestRace(t *testing.T) {
	synctest.Test(t, func(*testing.T) {
		for range 100 {
			shared := 0
			time.AfterFunc(0, func() { shared++ })
			shared++
			synctest.Wait()
		}
	})
}
`

//skerry:test slow
func TestRaceDetectorSurvivesTimersThatFireTogether(t *testing.T) {
	all := enterModule(t, map[string]string{"p/p_test.go": bubbleTests})
	o := testOptions(t)
	o.race, o.timeout = true, 10*time.Minute
	if summary, passed := runTests(t, o, all, "Due.*"); !passed {
		t.Errorf("timers that fire together:\n%s", summary)
	}
	if summary, passed := runTests(t, o, all, "Race"); passed || !strings.Contains(summary, "WARNING: DATA RACE") {
		t.Errorf("a data race with a timer is not reported:\n%s", summary)
	}
}
