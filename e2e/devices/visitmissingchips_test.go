package devices

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

//skerry:test slow exempt=restarted: it compares a command's wait before and after one restart of the home
func TestAHomeThatRestartsWithoutItsChipsKeepsItsSettings(t *testing.T) {
	t.Parallel()
	state := t.TempDir()
	home := fmt.Sprintf("npu: {drivers: [fake], fake: 1, fake_state: %s, scan_every: 1s}\nlimits: {open_files: 300}\n", state)
	s := newSite(t, "", home, chips(1, "")+"limits: {open_files: 500}\n")
	ann, bob := s.agentOn("ann", "r1"), s.agentOn("bob", "r1")
	chip := filepath.Join(state, "chip0")
	devtest.WriteFile(t, chip, "gone\n")
	s.Eventually("the chip is withdrawn", func() bool {
		return !slices.ContainsFunc(s.RunnerNamed("r1").GetDevices(), func(d *skerryv1.DeviceCount) bool { return d.Count > 0 })
	})
	bound := bob.Start(t, "ulimit -n", &skerryv1.RunOptions{Npu: 1, Background: true, Runner: "r1"})
	s.awaitReason(bob, bound.Id, "devices on r1")

	s.Crash("r1")
	s.Nodes["r1"].Start()
	s.Up("r1")
	s.wantRun(ann, ann.Start(t, "ulimit -n", onChips(1)), "r2", "300\n")
	s.awaitReason(bob, bound.Id, "r1: it has 0 such chips, 1 needed, and has not found all its chips since its restart")

	if err := os.Remove(chip); err != nil {
		t.Fatal(err)
	}
	s.wantRun(bob, bound, "r1", "300\n")
}
