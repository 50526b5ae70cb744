package execution

import (
	"log/slog"
	"testing"
	"testing/synctest"

	"skerry.internal/internal/api/ending"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/host/health"
)

func TestI12ResultThatTheDiskCannotRecordIsFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := health.NewDisk(health.DeviceOf(t.TempDir()+"/absent"), slog.New(slog.DiscardHandler))
		go disk.Run(t.Context(), func(string) {})
		synctest.Wait()
		r := &skerryv1.Execution{State: skerryv1.StateCompleted, Verdict: ending.Complete(&skerryv1.Verdict{Kind: skerryv1.VerdictExited})}
		if !voidOnDiskError(t.Context(), disk, r) || r.State != skerryv1.StateFailed || r.Verdict.Cause != ending.HostDisk {
			t.Errorf("%v", r)
		}
	})
}
