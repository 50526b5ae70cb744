//go:build bench

package instances

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// leaseTimes parses pairs of bash's EPOCHREALTIME.
func leaseTimes(text string) (spans [][2]float64) {
	for line := range strings.Lines(text) {
		var span [2]float64
		if n, _ := fmt.Sscan(line, &span[0], &span[1]); n == 2 {
			spans = append(spans, span)
		}
	}
	return spans
}

func leaseBench(t *testing.T) (*devtest.Dev, imagetest.Image) {
	d := devtest.NewWith(t, []string{"--fake-npus", "8"})
	d.AwaitChips(t, "ffffffff")
	return d, imagetest.Bash(t)
}

// The peer is a lock file, which is what teams without a broker use.
func TestMeasureLeaseAlone(t *testing.T) {
	const rounds = 51
	d, image := leaseBench(t)
	m := d.MachinesOf(t, "ann")
	for _, c := range [][2]string{{"", "flock /tmp/chip"}, {"", "skerry-lease"}, {m.Load("box", image), ""}, {"box", "skerry-lease"}} {
		x := m.Start(&skerryv1.InstanceSpec{Image: c[0], LeaseNpu: 1})
		x.Prints(fmt.Sprintf("for i in {1..%d}; do sleep 0.1; a=$EPOCHREALTIME; %s /bin/true || exit; echo $a $EPOCHREALTIME; done >/tmp/times", rounds, c[1]), "")
		text, _ := x.Download(&skerryv1.DownloadInstanceFileRequest{Path: "/tmp/times"})
		var took []float64
		for _, span := range leaseTimes(text) {
			took = append(took, 1000*(span[1]-span[0]))
		}
		slices.Sort(took)
		t.Logf("image %q, %s /bin/true: p50 %.1f ms, p90 %.1f ms", c[0], c[1], took[rounds/2], took[rounds*9/10])
	}
}

// Four agents have 16 instances each, and every instance asks again immediately.
func TestMeasureLeaseSharing(t *testing.T) {
	const instances, chips, warmUp, window = 64, 8, 10, 90
	d, image := leaseBench(t)
	var all []devtest.Machine
	for agent := range 4 {
		m := d.MachinesOf(t, fmt.Sprint("agent", agent))
		m.Load("box", image)
		for range instances / 4 {
			all = append(all, m.Start(&skerryv1.InstanceSpec{Image: "box", LeaseNpu: 1}))
		}
	}
	for _, x := range all {
		x.Prints(`for i in {1..100}; do skerry-lease bash -c 'a=$EPOCHREALTIME; sleep 2; echo $a $EPOCHREALTIME' || exit; done >/tmp/times 2>&1 &`, "")
	}
	from := float64(time.Now().Unix() + warmUp)
	time.Sleep((warmUp + window + 3) * time.Second) // the measured period, and its last verifications
	var busy, longestWait float64
	var counts []int
	for _, x := range all {
		text, _ := x.Download(&skerryv1.DownloadInstanceFileRequest{Path: "/tmp/times"})
		spans, idleSince := leaseTimes(text), from-warmUp
		for _, span := range spans {
			busy += max(min(span[1], from+window)-max(span[0], from), 0)
			longestWait, idleSince = max(longestWait, span[0]-idleSince), span[1]
		}
		longestWait, counts = max(longestWait, from+window-idleSince), append(counts, len(spans))
	}
	slices.Sort(counts)
	t.Logf("chips ran commands %.1f%% of the time; leases per instance: %d to %d, p50 %d; longest wait %.1f s",
		100*busy/chips/window, counts[0], counts[instances-1], counts[instances/2], longestWait)
	if busy < 0.9*chips*window || counts[0] == 0 {
		t.Error("the targets are 90%, and no starved instance")
	}
}
