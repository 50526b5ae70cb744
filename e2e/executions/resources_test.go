package executions

import (
	"os"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestResourcesAreLimitedAndShared(t *testing.T) {
	t.Parallel()
	d := devtest.New(t, "SKERRY_RUNNERD_SLOTS=2", "SKERRY_RUNNERD_RESOURCES_LEND_SLOTS=true", "SKERRY_RUNNERD_RESOURCES_MEMORY=128M")
	ann, annToken := d.Agent("ann")
	bob, bobToken := d.Agent("bob")
	bob.WantOutput(t, "nproc; df -m --output=size /dev/shm | tr -dc 0-9 | tail -c2", &skerryv1.RunOptions{Cpus: 1, Shm: "17M"}, "1\n17")
	_, err := bob.Executions.RunShell(t.Context(), connect.NewRequest(&skerryv1.RunShellRequest{Command: "true", Options: &skerryv1.RunOptions{Memory: "1G"}}))
	if p := problem.Of(err); p.GetField() != "options.memory" || p.GetLimit() != "128MiB" {
		t.Errorf("too much memory: %v", err)
	}

	var sleepers []string
	for range 2 {
		id := ann.Start(t, "sleep 600", &skerryv1.RunOptions{Background: true, Concurrent: proto.Bool(true), Memory: "50M"}).Id
		d.Eventually("ann holds a slot", func() bool { return ann.Get(t, id).State == skerryv1.StateRunning })
		sleepers = append(sleepers, id)
	}
	devtest.WantState(t, bob.Sh(t, "true"), "completed", "exited")
	large := bob.Start(t, "true", &skerryv1.RunOptions{Background: true, Memory: "100M"}).Id
	d.Kill()
	d.Start()
	ann, bob = d.Client(annToken), d.Client(bobToken)
	d.Eventually("bob waits for memory", func() bool { return strings.HasPrefix(bob.Get(t, large).WaitingFor, "100MiB of memory (28MiB of") })
	for _, id := range sleepers {
		if _, err := ann.Executions.CancelExecution(t.Context(), connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: id})); err != nil {
			t.Fatal(err)
		}
	}
	devtest.WantState(t, bob.Wait(t, large), "completed", "exited")

	t.Run("enforcement", func(t *testing.T) {
		if os.Geteuid() != 0 {
			t.Skip("memory cgroups need root")
		}
		const fill = "dd if=/dev/zero of=/dev/null count=1 bs="
		devtest.WantState(t, bob.Sh(t, fill+"64M"), "completed", "exited")
		devtest.WantState(t, bob.Wait(t, bob.Start(t, fill+"64M", &skerryv1.RunOptions{Memory: "32M"}).Id), "failed", "oom_killed")
		// A host with swap pages the excess out instead of killing the command.
		if peak := bob.Sh(t, fill+"256M").Usage.PeakMemoryBytes; peak < 64<<20 || peak > 140<<20 {
			t.Errorf("a command without a limit used %d bytes of a total of 128 MiB", peak)
		}
	})
}

func TestConfiguredSlotsAreAHardLimit(t *testing.T) {
	t.Parallel()
	d := devtest.New(t, "SKERRY_RUNNERD_SLOTS=1")
	ann, _ := d.Agent("ann")
	bob, _ := d.Agent("bob")
	first := ann.Start(t, "sleep 300", nil)
	d.Eventually("the first runs", func() bool { return ann.Get(t, first.Id).State == "running" })
	second := bob.Start(t, "true", nil)
	d.Eventually("the second waits", func() bool { return strings.Contains(bob.Get(t, second.Id).WaitingFor, "slot") })
	d.Cancel(ann, first.Id)
	devtest.WantState(t, bob.Wait(t, second.Id), "completed", "exited")
}
