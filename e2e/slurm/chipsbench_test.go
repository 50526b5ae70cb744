//go:build bench

package slurm

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strconv"
	"sync"
	"testing"
	"time"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/sandbox/sandboxtest"
)

var (
	chipsSeed    = flag.Uint64("chips-seed", 1, "chooses the agents of the trial, and the trace")
	chipsConfig  = flag.String("chips-config", "", "further YAML for the coordinator")
	trialRounds  = flag.Int("trial-rounds", 20, "rounds of the trial")
	trialCommand = flag.Duration("trial-command", 5*time.Second, "length of a command of the trial")
)

const (
	chipRunners    = 4
	chipsPerRunner = 2
	allChips       = chipRunners * chipsPerRunner
	chipRunnerYAML = "npu: {drivers: [fake], fake: 2}\nnetwork: {policies: {fabric: {host: true, interface: lo, public: true}}}\n"
)

// TestMeasureChips is make bench-chips. docs/develop/benchmarks.md describes the method.
func TestMeasureChips(t *testing.T) {
	sandboxtest.Require(t, errMissing)
	devtest.BinDir = binDir
	t.Setenv("TMPDIR", "/var/tmp") // commits and copies must cost what they do on a disk
	t.Run("trial", measureTrial)
	t.Run("trace", measureTrace)
	t.Run("visit", measureVisit)
}

// newChipCluster returns when the coordinator knows that all chips are free.
func newChipCluster(t *testing.T, runners int) *devtest.Apart {
	var names []string
	for n := range runners {
		names = append(names, fmt.Sprint("r", n+1))
	}
	a := devtest.NewApartWith(t, *chipsConfig+"\n", chipRunnerYAML, names...)
	for _, name := range names {
		awaitFreeChips(a, name, chipsPerRunner)
	}
	return a
}

func awaitFreeChips(a *devtest.Apart, runner string, free uint32) {
	a.Eventually(fmt.Sprintf("%s has %d free chips", runner, free), func() bool {
		devices := a.RunnerNamed(runner).GetDevices()
		return len(devices) == 1 && devices[0].Count == chipsPerRunner && devices[0].Free == free
	})
}

// agentsWithFiles returns the tokens of new agents, each of which has a workspace.
func agentsWithFiles(a *devtest.Apart, count int) (tokens []string) {
	for n := range count {
		c, token := a.Agent(fmt.Sprint("agent", n))
		c.Write(a.T, "input", "data\n")
		tokens = append(tokens, token)
	}
	return tokens
}

// timeSpan is a time in which a command ran, or in which work waited.
type timeSpan struct{ from, to time.Time }

func (s timeSpan) length() time.Duration { return s.to.Sub(s.from) }

// stampedSleep returns a script that prints its own start and end.
func stampedSleep(length time.Duration) string {
	return fmt.Sprintf(`from=$(date +%%s%%N); sleep %.3f; echo "ran $from $(date +%%s%%N)"`, length.Seconds())
}

var printedStamps = regexp.MustCompile(`ran (\d+) (\d+)`)

// spansOf returns a span for each node in the output of stampedSleep.
func spansOf(t *testing.T, output string, nodes uint32) (spans []timeSpan) {
	for _, match := range printedStamps.FindAllStringSubmatch(output, -1) {
		from, _ := strconv.ParseInt(match[1], 10, 64)
		to, _ := strconv.ParseInt(match[2], 10, 64)
		spans = append(spans, timeSpan{time.Unix(0, from), time.Unix(0, to)})
	}
	if len(spans) != int(nodes) {
		t.Fatalf("want the times of %d nodes in %q", nodes, output)
	}
	return spans
}

// outputOf waits for an execution that must succeed.
func outputOf(t *testing.T, c *devtest.Client, id string) string {
	e := c.Wait(t, id)
	if e.State != skerryv1.StateCompleted {
		t.Fatalf("the execution did not complete: %v", e)
	}
	return e.Stdout.GetText()
}

// concurrently calls f with each number below n, and ends the test if a call has failed it.
func concurrently(t *testing.T, n int, f func(int)) {
	var calls sync.WaitGroup
	for i := range n {
		calls.Go(func() { f(i) })
	}
	calls.Wait()
	if t.Failed() {
		t.FailNow()
	}
}

func measureTrial(t *testing.T) {
	a := newChipCluster(t, chipRunners)
	tokens := agentsWithFiles(a, 12)
	random := rand.New(rand.NewPCG(*chipsSeed, 0))
	script := "set -e; test -s input; " + stampedSleep(*trialCommand)
	var own time.Duration // the sum of each round's mean
	began := time.Now()
	for range *trialRounds {
		chosen := random.Perm(len(tokens))
		var lengths [chipRunners]time.Duration
		concurrently(t, chipRunners, func(i int) {
			c := a.Client(tokens[chosen[i]])
			e := c.Start(t, script, &skerryv1.RunOptions{Npu: chipsPerRunner})
			lengths[i] = spansOf(t, outputOf(t, c, e.Id), 1)[0].length()
		})
		for _, length := range lengths {
			own += length / chipRunners
		}
	}
	total := time.Since(began)
	t.Logf("%d rounds took %.1f s, and their commands %.1f s: ratio %.2f (target: at most 1.25); chips were %.0f%% busy",
		*trialRounds, total.Seconds(), own.Seconds(), total.Seconds()/own.Seconds(), 100*own.Seconds()/total.Seconds())
}
