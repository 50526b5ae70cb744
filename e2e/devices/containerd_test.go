package devices

import (
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/npu/nputest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// The next daemon creates the container, and has not scanned its chips when it finds the supervisor.
//
//skerry:test exempt=restarted: it suspends containerd, which the daemon needs to start
func TestALeaseSurvivesAKillBeforeItsContainerIsCreated(t *testing.T) {
	t.Parallel()
	d, containerd := devtest.NewContainerdDev(t, ascendConfig(nputest.NewAscend(t, nputest.A2, 5)))
	d.AwaitChips(t, "f")
	thaw := containerd.Freeze()
	started := d.Admin().Start(t, showListed, &skerryv1.RunOptions{Npu: 1})
	d.Eventually("the supervisor runs", func() bool { return d.Admin().Get(t, started.Id).State == "running" })
	d.Kill()
	thaw()
	d.Start()
	ended := d.Admin().Wait(t, started.Id)
	devtest.WantState(t, ended, "completed", "exited")
	if got := ended.Stdout.GetText(); got != "5\n" {
		t.Errorf("the command has seen the chips %q", got)
	}
	d.AwaitChips(t, "f")
}
