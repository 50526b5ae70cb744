//go:build harness

// Package humaneval scores a public benchmark with Docker, a warm runner and cold runners.
//
// The problems are HumanEval's (Chen et al., 2021), which OpenAI publishes under the MIT license.
package humaneval

import (
	"os"
	"slices"
	"strconv"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/e2e/internal/harnesstest"
	"skerry.internal/internal/testkit/imagetest"
)

const (
	problems = 164
	// batchSize samples run concurrently. Each batch gets a cold runner of its own.
	batchSize = 4
	imageName = "humaneval:1"
)

func TestMain(m *testing.M) { os.Exit(devtest.Main(m)) }

// sample tells the agent what to do with a problem.
type sample struct {
	Number int
	Solve  bool
}

// result has the exit code and the output of each run of the test. Score is -1 if there is none.
type result struct {
	Score        int
	Tests, Error string
}

// selectSamples spreads HUMANEVAL_SAMPLES of them over the problems. The agent leaves every third problem unsolved.
func selectSamples(t *testing.T) (all []sample) {
	count := problems
	if text := os.Getenv("HUMANEVAL_SAMPLES"); text != "" {
		var err error
		count, err = strconv.Atoi(text)
		if err != nil || count < 1 || count > problems {
			t.Fatalf("SAMPLES is %q; use a number from 1 to %d", text, problems)
		}
	}
	for i := range count {
		number := i * problems / count
		all = append(all, sample{Number: number, Solve: number%3 != 2})
	}
	return all
}

// expected follows from the agent's script, so that three equally wrong results do not pass.
func (s sample) expected() result {
	const first = "exit 3, failed: ModuleNotFoundError; "
	if s.Solve {
		return result{Score: 1, Tests: first + "exit 0, passed"}
	}
	return result{Score: 0, Tests: first + "exit 3, failed: NotImplementedError"}
}

func TestHumanEval(t *testing.T) {
	devtest.RequireOffline(t)
	samples := selectSamples(t)
	image := imagetest.Debian(t)
	image.Layers = append(image.Layers, []byte(harnesstest.Run(t, "testdata", nil, "python", "layer.py")))
	image.Config.Env = []string{"PATH=/usr/bin:" + harnesstest.Programs, "OPENBLAS_NUM_THREADS=1"}

	t.Run("docker", func(t *testing.T) {
		t.Parallel()
		shell := dockertest.ReferenceFrom(t, dockerPackages)
		shell.Load(imageName, image)
		score(t, startInspect(t, shell), samples, func() {})
	})
	t.Run("warm", func(t *testing.T) {
		t.Parallel()
		c := newWarmCluster(t, image)
		score(t, c.startInspect(), samples, func() {})
		if waited := c.countLongWaits(len(samples)); waited != 0 {
			t.Errorf("%d samples waited for their image on a warm runner", waited)
		}
	})
	t.Run("cold", func(t *testing.T) {
		t.Parallel()
		c := newColdCluster(t, image)
		score(t, c.startInspect(), samples, c.replaceRunner)
		c.checkRunnerWasCold()
		// The samples of a batch share a runner, so the later ones can find the files that the first has fetched.
		waited := c.countLongWaits(len(samples))
		if 2*waited < c.runners {
			t.Errorf("only %d samples on %d cold runners waited long for their image", waited, c.runners)
		}
		t.Logf("%d cold runners got %d MiB over the slow link, and %d samples waited long", c.runners, c.link.Sent()>>20, waited)
	})
}

// score runs the samples, and compares each result with the one that holds everywhere.
func score(t *testing.T, harness *inspect, samples []sample, beforeBatch func()) {
	right, total := 0, 0
	for batch := range slices.Chunk(samples, batchSize) {
		beforeBatch()
		for i, got := range harness.evaluate(batch) {
			total += max(got.Score, 0)
			if want := batch[i].expected(); got != want {
				t.Errorf("HumanEval/%d: got %+v, want %+v", batch[i].Number, got, want)
				continue
			}
			right++
		}
		t.Logf("up to HumanEval/%d, %d samples have the expected result", batch[len(batch)-1].Number, right)
	}
	harness.finish()
	t.Logf("the score is %d of %d, and %d samples have the expected result", total, len(samples), right)
}
