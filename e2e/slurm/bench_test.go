//go:build bench

package slurm

import (
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// diskSite keeps its pilots' data on a disk, where commits cost what they do on a node.
func diskSite(t *testing.T, keys string) *site {
	s := newSite(t, "")
	dir, err := os.MkdirTemp("/var/tmp", "skerry-bench.")
	s.check(err)
	t.Cleanup(func() { s.killJobs(); _ = os.RemoveAll(dir) })
	s.check(os.Chown(dir, s.uid, s.uid))
	s.scratch = dir
	s.configure(keys)
	s.provision()
	return s
}

func (s *site) nanoseconds(line string) (all []time.Duration) {
	for field := range strings.FieldsSeq(s.run(line)) {
		n, err := strconv.ParseInt(field, 10, 64)
		s.check(err)
		all = append(all, time.Duration(n))
	}
	return all
}

func median(all []time.Duration) time.Duration {
	return slices.Sorted(slices.Values(all))[len(all)/2].Round(100 * time.Microsecond)
}

// The clock runs from the start of the batch script, whose login shell reads the profile, to
// the first line of a command that waited for the pilot.
func TestMeasurePilotStart(t *testing.T) {
	s := diskSite(t, `gres: "npu:2", time_limit: 60, idle_timeout: 1s, setup: ":"`)
	s.write(s.home+"/.bash_profile", "date +%s%N >~/started\n")
	var took []time.Duration
	for range 7 {
		stamps := s.nanoseconds("ann sh --wait 1m 'date +%s%N'; cat started")
		took = append(took, stamps[0]-stamps[1])
		s.empty()
	}
	t.Logf("job start to first work, p50 of %d: %v, longest %v (budget 3 s)", len(took), median(took), slices.Max(took).Round(time.Millisecond))
}

// Both commands start a client process, and they alternate.
func TestMeasureWarmPilot(t *testing.T) {
	s := diskSite(t, "time_limit: 60, min: 1")
	s.run("ann sh --wait 1m true")
	s.write(s.home+"/bin/rounds", `#!/bin/bash -e
took() { local start=${EPOCHREALTIME/./}; "$@"; echo $((${EPOCHREALTIME/./} - start))000; }
for _ in {1..51}; do took ann sh true; took srun true; done`)
	var pilot, srun []time.Duration
	for pair := range slices.Chunk(s.nanoseconds("salloc --quiet rounds"), 2) {
		pilot, srun = append(pilot, pair[0]), append(srun, pair[1])
	}
	t.Logf("skerry sh true on a warm pilot, p50 of %d: %v, srun true in an allocation: %v", len(pilot), median(pilot), median(srun))
}
