package slurmjob

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"skerry.internal/internal/format/batch"
	"skerry.internal/internal/format/slurm"
)

func TestKillReasonInAStep(t *testing.T) {
	const line = "slurmstepd-node1: error: *** STEP 1.0 ON node1 CANCELLED AT 2027-01-03T16:42:48"
	for name, c := range map[string]struct {
		// log appears a second after the signal.
		log              string
		failures         int
		preempted, hangs bool
		want             string
	}{
		"cancellation":       {log: line + " ***\n", want: batch.Cancelled},
		"time limit":         {log: line + " DUE TO TIME LIMIT ***\n", want: batch.TimeLimit},
		"node failure":       {log: line + " DUE TO NODE FAILURE, SEE SLURMCTLD LOG FOR DETAILS ***\n", want: batch.NodeFailure},
		"requeue":            {log: line + " DUE TO JOB REQUEUE ***\n", want: batch.Requeued},
		"grace time":         {log: line + " ***\n", preempted: true, want: batch.Preempted},
		"squeue is killed":   {failures: 1, preempted: true, want: batch.Preempted},
		"squeue never works": {log: line + " DUE TO PREEMPTION ***\n", failures: 100, want: batch.Preempted},
		"squeue hangs":       {log: line + " DUE TO PREEMPTION ***\n", hangs: true, want: batch.Preempted},
		"half a line":        {log: line + " DUE"},
		"no cause":           {log: "srun: got SIGCONT\n"},
	} {
		t.Run(name, func(t *testing.T) {
			log := filepath.Join(t.TempDir(), "log")
			t.Setenv(slurm.JobLogVariable, log)
			squeue := func(ctx context.Context) (slurm.Term, error) {
				if c.hangs {
					<-ctx.Done()
					return slurm.Term{}, ctx.Err()
				}
				if c.failures > 0 {
					c.failures--
					return slurm.Term{}, errors.New("signal: terminated")
				}
				return slurm.Term{Preempted: c.preempted}, nil
			}
			synctest.Test(t, func(t *testing.T) {
				var firstNode sync.WaitGroup
				defer firstNode.Wait()
				firstNode.Go(func() {
					time.Sleep(time.Second) // virtual
					if err := os.WriteFile(log, []byte(c.log), 0o600); err != nil {
						t.Error(err)
					}
				})
				began := time.Now()
				if got := killReason(t.Context(), squeue); got != c.want || time.Since(began) > 3*time.Second {
					t.Errorf("got %q after %s, want %q within 3s", got, time.Since(began), c.want)
				}
			})
		})
	}
}
