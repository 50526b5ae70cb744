//go:build long

package recovery

import (
	"testing"
	"time"
)

func TestHungDiskTakesNoWork(t *testing.T) {
	t.Parallel()
	s := newDiskSite(t)
	x := s.m.Adopt(s.start("a").Id)
	s.disk.Hang()
	defer s.disk.Repair()
	began := time.Now()
	s.Eventually("the runner reports it", func() bool { return s.RunnerNamed("a").LaunchProblem != "" })
	t.Log("reported after", time.Since(began))
	s.startsAvoidA("the runner's disk does not respond")
	if in := x.Get(); in.Fault != nil {
		t.Errorf("%v", in)
	}
	s.repair()
	x.Prints("echo continues", "continues\n")
}
