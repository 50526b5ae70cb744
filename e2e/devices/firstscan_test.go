package devices

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
)

// A hung npu-smi must not keep a restarted runner from its executions: a gang would end.
//
//skerry:test exempt=restarted: it counts the starts that waited for a scan
func TestOnlyAnIdleRunnerWaitsForItsFirstScan(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	tool := filepath.Join(dir, "npu-smi")
	if err := os.WriteFile(tool, []byte("#!/bin/sh\nexec sleep 20\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	d := devtest.New(t, "SKERRY_RUNNERD_NPU_DRIVERS=ascend", "SKERRY_RUNNERD_NPU_ASCEND_SCAN=host",
		"SKERRY_RUNNERD_NPU_ASCEND_DEV="+dir, "SKERRY_RUNNERD_NPU_ASCEND_NPU_SMI="+tool)
	const waited = "the first scan of devices is slow"
	d.Said(waited)
	ann, token := d.Agent("ann")
	e := ann.Start(t, "sleep 600", nil)
	d.Stop()
	d.Start()
	d.Cancel(d.Client(token), e.Id)
	d.Stop()
	if n := strings.Count(d.Log.String(), waited); n != 1 {
		t.Errorf("%d starts waited for the scan, want only the first", n)
	}
}
