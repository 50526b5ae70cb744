//go:build bench

package cluster

import (
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
)

func TestMeasureGangs(t *testing.T) {
	u := upForGangs(t, 1).newUser(t, "bench")
	u.put("allreduce.py")
	u.skerry("env", "create", "--runner", "r1", "--name", "train", "--language", "python", "--manager", "pip", "torchlink")
	measureGangStarts(u)

	var inside, bare, ratios []float64
	for round := range 5 {
		inside = append(inside, bandwidth(t, u.skerry(gangArgs(3, "torchrun allreduce.py", "--npu", "1", "--env", "train")...)))
		bare = append(bare, bandwidth(t, bareAllReduce(u.testbed, 29500+round)))
		ratios = append(ratios, inside[round]/bare[round])
	}
	t.Logf("all-reduce of 64 MiB on 3 nodes, p50 of %d: %.0f MiB/s, without Skerry %.0f MiB/s, ratio %.2f, by round %.2f (budget 0.95)",
		len(ratios), p50(inside), p50(bare), p50(inside)/p50(bare), ratios)
}

// The clock runs from the start of the CLI to each rank's first command.
func measureGangStarts(u user) {
	var spreads, delays []time.Duration
	for round := range 22 {
		asked := time.Now()
		var starts []time.Duration
		for line := range strings.Lines(u.skerry(gangArgs(3, "date +%s%N", "--npu", "1", "--env", "train")...)) {
			_, stamp, _ := strings.Cut(strings.TrimSpace(line), "] ")
			ns, err := strconv.ParseInt(stamp, 10, 64)
			noError(u.t, err)
			starts = append(starts, time.Unix(0, ns).Sub(asked))
		}
		if len(starts) != 3 {
			u.t.Fatalf("%d ranks started", len(starts))
		}
		if round > 0 { // the first one copies the files and the environment
			spreads = append(spreads, (slices.Max(starts) - slices.Min(starts)).Round(time.Millisecond))
			delays = append(delays, slices.Max(starts).Round(time.Millisecond))
		}
	}
	u.t.Logf("first to last rank's start, p50 of %d: %v, longest %v (budget 1 s)", len(spreads), p50(spreads), slices.Max(spreads))
	u.t.Logf("request to last rank's start, p50 of %d: %v, longest %v (budget 2 s)", len(delays), p50(delays), slices.Max(delays))
}

// bareAllReduce runs the same processes in the runners' network namespaces, and returns rank 0's output.
func bareAllReduce(b *testbed, port int) string {
	var ranks errgroup.Group
	outputs := make([][]byte, len(threeRunners))
	first := len(b.Nodes) - len(threeRunners)
	for rank, n := range b.Nodes[first:] {
		cmd := exec.CommandContext(b.t.Context(), "nsenter", "--net=/run/netns/"+n.Namespace, torchPrefix+"/bin/torchrun", "--nnodes", "3", "--node-rank", fmt.Sprint(rank),
			"--master-addr", b.Nodes[first].IP, "--master-port", fmt.Sprint(port), "testdata/allreduce.py")
		cmd.Env = []string{"GLOO_SOCKET_IFNAME=eth0", "TMPDIR=" + b.t.TempDir()}
		ranks.Go(func() (err error) {
			outputs[rank], err = cmd.CombinedOutput()
			return err
		})
	}
	if err := ranks.Wait(); err != nil {
		b.t.Fatalf("%v: %s", err, outputs)
	}
	return string(outputs[0])
}

func bandwidth(t *testing.T, output string) (mibPerSecond float64) {
	t.Helper()
	_, figure, _ := strings.Cut(output, "MiB/s ")
	if _, err := fmt.Sscan(figure, &mibPerSecond); err != nil {
		t.Fatalf("%v: %s", err, output)
	}
	return mibPerSecond
}

func p50[T float64 | time.Duration](all []T) T { return slices.Sorted(slices.Values(all))[len(all)/2] }
