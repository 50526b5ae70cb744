package runnerd

import (
	"context"
	"os"
	"strings"
	"testing"

	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/npu"
	"skerry.internal/npu/nputest"
	"skerry.internal/npu/tool"
)

func TestBadFaultCodes(t *testing.T) {
	for want, codes := range map[string]map[string]string{
		"npu.fault_codes.62":          {"62": "ignore"},
		`unknown action "isolate"`:    {"80C98008": "isolate"},
		"the same code as 0x80c98008": {"0x80c98008": "ignore", "80C98008": "drain"},
	} {
		n := defaultNPU()
		n.FaultCodes = codes
		if err := n.validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestResetCommandThatAnswersOnlyOnce(t *testing.T) {
	server := nputest.NewAscend(t, nputest.A2, 0)
	h := NPUHealth{ResetCommand: "echo y | " + server.Root + "/npu-smi set -t reset -i $CARD -c $CHIP"}
	if err := h.reset(t.Context(), npu.Device{}, &tool.Stuck{}); err == nil || !strings.Contains(err.Error(), "'yes |'") {
		t.Error(err)
	}
}

func TestResetCommandOutlastsTheKeeper(t *testing.T) {
	dir := t.TempDir()
	stopped, stop := context.WithCancel(t.Context())
	stop()
	h := NPUHealth{ResetCommand: "cd " + dir + "; until [ -e go ]; do sleep 0.01; done; touch ended"}
	if err := h.reset(stopped, npu.Device{}, &tool.Stuck{}); err == nil {
		t.Error("the reset was reported as complete")
	}
	if err := os.WriteFile(dir+"/go", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	waittest.For(t, "the command's end", func() error {
		_, err := os.Stat(dir + "/ended")
		return err
	})
}
