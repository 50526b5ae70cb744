package runnerd

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/wrapperspb"

	"skerry.internal/internal/testkit/suitetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
	"skerry.internal/sandbox/sandboxtest"
)

const (
	faultOverlapEnv = "SKERRY_FAULT_OVERLAP"
	overlapping     = 3
)

// askOverlapping runs an ordered command between two concurrent ones. None ends
// before all have started.
func (r *faultReport) askOverlapping(ctx context.Context, d *Daemon) error {
	w, err := d.files.Workspaces.Get(ctx, "ws_"+strings.Repeat("0", 26), "a", 1)
	if err != nil {
		return err
	}
	var started []string
	for n := range overlapping {
		script := fmt.Sprintf("echo %d >> ran; touch f%[1]d; until [ $(wc -l < ran) -ge %d ]; do sleep 0.05; done; exit %[1]d", n, overlapping)
		id, err := d.exec.Engine.Submit(ctx, w, &skerryv1.Execution{Agent: "a", Command: &skerryv1.Command{}, IdempotencyKey: fmt.Sprint(n)},
			execution.Launch{Argv: []string{"sh", "-c", script}, Timeout: 5 * time.Minute, Concurrent: n != 1, CheckpointEvery: 20 * time.Millisecond}, wrapperspb.Int64(int64(n)))
		if err != nil {
			return err
		}
		started = append(started, id)
	}
	for _, id := range started {
		e, err := d.exec.Engine.AwaitEnd(ctx, "a", id)
		if err != nil {
			return err
		}
		r.Executions = append(r.Executions, e)
	}
	b, err := os.ReadFile(filepath.Join(w.Tree(), "ran"))
	r.Ran = string(b)
	return err
}

//skerry:test slow norace
func TestI3KilledAtEveryStepWhileOverlapping(t *testing.T) {
	t.Parallel()
	sandboxtest.RequireBwrap(t)
	const steps = 12 * overlapping // checkpoints add a varying number
	eachStep(t, steps, func(step int) bool { return step%suitetest.Size(5, 1) == 0 }, func(t *testing.T, step int) {
		r, when := faultyDaemon{faultOverlapEnv + "=1"}.killAt(t, step, 1+step*7%11)
		if ran := slices.Sorted(strings.FieldsSeq(r.Ran)); fmt.Sprint(ran) != "[0 1 2]" {
			t.Errorf("ran %q: %s", r.Ran, when)
		}
		for n, e := range r.Executions {
			if e.Verdict.Kind != skerryv1.VerdictExited || int(e.Verdict.GetExitCode()) != n || len(e.Overlapping) != overlapping-1 ||
				!slices.Contains(e.Changes.GetCreated(), fmt.Sprint("f", n)) {
				t.Errorf("command %d: %v: %s", n, e, when)
			}
		}
	})
}
