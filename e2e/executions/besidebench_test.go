//go:build bench

package executions

import (
	"slices"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// TestMeasureBesideAJob compares calls beside a job that appends to its log with
// ordinary calls in an equal, idle workspace.
func TestMeasureBesideAJob(t *testing.T) {
	d := devtest.New(t)
	idle, _ := d.Agent("idle")
	busy, _ := d.Agent("busy")
	for _, c := range []*devtest.Client{idle, busy} {
		devtest.WantState(t, c.Sh(t, "mkdir src; for i in {1..200}; do seq $i 1000 > src/$i; done; seq 1000000 > large"), "completed", "exited")
	}
	job := busy.Start(t, "echo ready; while sleep 0.1; do echo step; done > train.log", nil)
	defer func() {
		_, _ = busy.Executions.CancelExecution(t.Context(), connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: job.Id}))
	}()
	d.Eventually("the job runs", func() bool { return busy.Get(t, job.Id).GetStdout().GetText() != "" })
	in := map[bool]*devtest.Client{false: idle, true: busy}
	compareOption(t, "concurrent true (budget 1.2)", func(on bool) error {
		res, err := in[on].Executions.RunShell(t.Context(), connect.NewRequest(&skerryv1.RunShellRequest{Command: "true", Options: &skerryv1.RunOptions{Concurrent: &on}}))
		if err == nil {
			devtest.WantState(t, res.Msg.Execution, "completed", "exited")
		}
		return err
	})
	for _, path := range []string{"src/1", "large"} {
		compareOption(t, "live read of "+path+" (budget 1.5)", func(on bool) error {
			_, err := in[on].Files.ReadFile(t.Context(), connect.NewRequest(&skerryv1.ReadFileRequest{Path: path, Live: &on}))
			return err
		})
	}
	compareOption(t, "live list of 200 files (budget 1.5)", func(on bool) error {
		_, err := in[on].Files.ListFiles(t.Context(), connect.NewRequest(&skerryv1.ListFilesRequest{Path: "src", Live: &on}))
		return err
	})
	compareOption(t, "live grep of 200 files (budget 1.5)", func(on bool) error {
		_, err := in[on].Files.GrepFiles(t.Context(), connect.NewRequest(&skerryv1.GrepFilesRequest{Path: "src", Pattern: "absent", Live: &on}))
		return err
	})
}

// compareOption times a call with and without an option, in alternating order.
func compareOption(t *testing.T, name string, call func(on bool) error) {
	t.Helper()
	const rounds = 300
	took := map[bool][]time.Duration{}
	for round := range rounds {
		for _, on := range []bool{round%2 == 0, round%2 != 0} {
			began := time.Now()
			if err := call(on); err != nil {
				t.Fatal(err)
			}
			took[on] = append(took[on], time.Since(began).Round(time.Microsecond))
		}
	}
	slices.Sort(took[true])
	slices.Sort(took[false])
	with, without := took[true][rounds/2], took[false][rounds/2]
	t.Logf("%s, p50 of %d: %v against %v, ratio %.2f", name, rounds, with, without, float64(with)/float64(without))
}
