package executions

import (
	"os"
	"path/filepath"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

//skerry:test exempt=away: it removes the log from the runner's directory
func TestFollowReportsAnExpiredLog(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	e := d.Admin().Sh(t, "echo gone")
	dirs, err := filepath.Glob(filepath.Join(d.Dir, "data/runner/*", e.Id))
	if err != nil || len(dirs) != 1 {
		t.Fatalf("the execution's directory: %q, %v", dirs, err)
	}
	if err := os.RemoveAll(dirs[0] + "/log"); err != nil {
		t.Fatal(err)
	}
	in, err := d.Admin().Executions.FollowExecutionLogs(t.Context(), connect.NewRequest(&skerryv1.FollowExecutionLogsRequest{ExecutionId: e.Id}))
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	var dropped uint64
	for in.Receive() {
		dropped += in.Msg().DroppedBytes
	}
	if dropped != 5 || in.Err() != nil {
		t.Errorf("%d bytes reported as dropped, want 5: %v", dropped, in.Err())
	}
}
