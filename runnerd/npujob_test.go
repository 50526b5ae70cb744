package runnerd

import (
	"errors"
	"os"
	"slices"
	"testing"
)

// npu-smi would open the chips of the node's other jobs too.
func TestJobSelectsAscendChipsWithoutOpeningThem(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"davinci1", "davinci3", "davinci4"} {
		if err := os.Symlink("/dev/null", dir+"/"+name); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(dir+"/npu-smi", []byte("#!/bin/sh\n: >\"$0.ran\"\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("ASCEND_RT_VISIBLE_DEVICES", "1,2")
	n, err := NPU{Drivers: []string{"ascend"}, Ascend: AscendPaths{Dev: dir, SMI: dir + "/npu-smi", Scan: scanSandbox}}.ForJob(t.Context(), dir, 2)
	if _, ran := os.Stat(dir + "/npu-smi.ran"); err != nil || !slices.Equal(n.Only, []string{"ascend3", "ascend4"}) || !errors.Is(ran, os.ErrNotExist) {
		t.Errorf("%v, %v; npu-smi ran: %t", n.Only, err, ran == nil)
	}
}
