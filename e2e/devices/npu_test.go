package devices

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func ids(e *skerryv1.Execution) string {
	var out []string
	for _, d := range e.Devices {
		out = append(out, d.Id)
	}
	return strings.Join(out, " ")
}

const untilStopped = "while [ ! -e stop ]; do sleep 0.02; done"

//skerry:test quick
func TestI8ChipsAreExclusive(t *testing.T) {
	t.Parallel()
	d, _ := devtest.NewNPUs(t, "4")
	a, _ := d.Agent("anna")
	b, _ := d.Agent("ben")
	first := a.Start(t, "ls /dev | grep fakenpu; echo $FAKE_VISIBLE_DEVICES; trap 'exit 0' TERM; sleep 60 & wait", &skerryv1.RunOptions{Npu: 3})
	d.AwaitChips(t, "hhhf")
	second := b.Start(t, "ls /dev | grep fakenpu", &skerryv1.RunOptions{Npu: 2})
	d.Eventually("the second waits for chips", func() bool { return strings.Contains(b.Get(t, second.Id).WaitingFor, "1 of 4 are free") })

	seen, err := b.NPU.ListDevices(t.Context(), connect.NewRequest(&skerryv1.ListDevicesRequest{}))
	if err != nil || len(seen.Msg.Devices) != 4 || seen.Msg.Devices[0].State != "held" || seen.Msg.Devices[0].Lease != nil || seen.Msg.Queued != 1 {
		t.Errorf("another agent's leases: %v, %v", seen, err)
	}
	if _, err := b.NPU.DrainDevice(t.Context(), connect.NewRequest(&skerryv1.DrainDeviceRequest{Runner: "local", DeviceId: "fake0"})); connect.CodeOf(err) != connect.CodePermissionDenied {
		t.Errorf("an agent drains: %v", err)
	}

	d.Eventually("it saw its chips and no others", func() bool { return a.Log(t, first.Id, "stdout") == "fakenpu0\nfakenpu1\nfakenpu2\n0,1,2\n" })
	if _, err := a.Executions.CancelExecution(t.Context(), connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: first.Id})); err != nil {
		t.Fatal(err)
	}
	if ended := a.Wait(t, first.Id); ids(ended) != "fake0 fake1 fake2" {
		t.Errorf("it had %s", ids(ended))
	}
	other := b.Wait(t, second.Id)
	devtest.WantState(t, other, "completed", "exited")
	if out := b.Log(t, second.Id, "stdout"); out != "fakenpu0\nfakenpu1\n" || len(other.Devices) != 2 {
		t.Errorf("it saw %q, and had %s", out, ids(other))
	}
	d.AwaitChips(t, "ffff")
}

// A restart finds the lease of what goes on, and lends its chips to nobody else.
func TestI2ChipsSurviveKill9(t *testing.T) {
	t.Parallel()
	d, _ := devtest.NewNPUs(t, "2")
	c := d.Admin()
	running := c.Start(t, untilStopped+"; test -c /dev/fakenpu1 && echo still there", &skerryv1.RunOptions{Npu: 2})
	d.AwaitChips(t, "hh")
	d.Kill()
	d.Start()
	d.AwaitChips(t, "hh")
	b, token := d.Agent("ben")
	waiting := b.Start(t, "true", &skerryv1.RunOptions{Npu: 1})
	d.Eventually("the other waits", func() bool { return b.Get(t, waiting.Id).WaitingFor != "" })
	d.Kill() // also what waits is there again
	d.Start()
	c, b = d.Admin(), d.Client(token)
	if e := b.Get(t, waiting.Id); e.State != "queued" {
		t.Errorf("it does not wait any more: %v", e)
	}
	d.Signal("stop")
	ended := c.Wait(t, running.Id)
	devtest.WantState(t, ended, "completed", "exited")
	if ids(ended) != "fake0 fake1" || !strings.Contains(c.Log(t, running.Id, "stdout"), "still there") {
		t.Errorf("%v", ended)
	}
	devtest.WantState(t, b.Wait(t, waiting.Id), "completed", "exited")
	d.AwaitChips(t, "ff")
}

// A chip that fails while it is held stays with its command, is lent to nobody
// afterwards, and comes back by itself.
func TestF42ChipFailsWhileHeld(t *testing.T) {
	t.Parallel()
	d, state := devtest.NewNPUs(t, "2")
	c := d.Admin()
	e := c.Start(t, untilStopped, &skerryv1.RunOptions{Npu: 1})
	d.AwaitChips(t, "hf")
	chip := filepath.Join(state, "chip0")
	if err := os.WriteFile(chip, []byte("critical\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	d.Eventually("the fault is seen", func() bool {
		res, err := c.NPU.ListDevices(t.Context(), connect.NewRequest(&skerryv1.ListDevicesRequest{}))
		return err == nil && res.Msg.Devices[0].Fault != "" && res.Msg.Devices[0].State == "held"
	})
	d.Signal("stop")
	devtest.WantState(t, c.Wait(t, e.Id), "failed", "exited") // I12
	d.AwaitChips(t, "wf")
	next := c.Start(t, "true", &skerryv1.RunOptions{Npu: 1})
	if got := ids(c.Wait(t, next.Id)); got != "fake1" {
		t.Errorf("lent %s", got)
	}
	if err := os.Remove(chip); err != nil {
		t.Fatal(err)
	}
	d.AwaitChips(t, "ff")
}

func TestF43ChipsAreNotWasted(t *testing.T) {
	t.Parallel()
	d, _ := devtest.NewNPUs(t, "1")
	a, _ := d.Agent("anna")
	stubborn := a.Start(t, "trap '' TERM; echo up; "+untilStopped, &skerryv1.RunOptions{Npu: 1})
	d.AwaitChips(t, "h")
	b, _ := d.Agent("ben")
	queued := b.Start(t, "true", &skerryv1.RunOptions{Npu: 1})
	d.Eventually("it waits", func() bool { return b.Get(t, queued.Id).WaitingFor != "" })
	if _, err := b.Executions.CancelExecution(t.Context(), connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: queued.Id})); err != nil {
		t.Fatal(err)
	}
	devtest.WantState(t, b.Wait(t, queued.Id), "cancelled", "cancelled")
	// One that does not heed TERM is killed after its grace, and its chip is free again.
	if _, err := a.Executions.CancelExecution(t.Context(), connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: stubborn.Id})); err != nil {
		t.Fatal(err)
	}
	devtest.WantState(t, a.Wait(t, stubborn.Id), "cancelled", "cancelled")
	d.AwaitChips(t, "f")

	for _, o := range []*skerryv1.RunOptions{{Npu: 2}, {Npu: 1, NpuKind: "ascend"}, {NpuKind: "fake"}} {
		_, err := a.Executions.RunShell(t.Context(), connect.NewRequest(&skerryv1.RunShellRequest{Command: "true", Options: o}))
		if err == nil {
			t.Errorf("%v was accepted", o)
		}
	}
	admin := d.Admin()
	if _, err := admin.NPU.DrainDevice(t.Context(), connect.NewRequest(&skerryv1.DrainDeviceRequest{Runner: "local", DeviceId: "fake0", Drained: true})); err != nil {
		t.Fatal(err)
	}
	d.AwaitChips(t, "d")
	d.Kill()
	d.Start()
	d.AwaitChips(t, "d")
	usage, err := d.Admin().NPU.GetDeviceUsage(t.Context(), connect.NewRequest(&skerryv1.GetDeviceUsageRequest{To: nil}))
	if err != nil || len(usage.Msg.Usage) != 1 || usage.Msg.Usage[0].Agent != "anna" || usage.Msg.Usage[0].DeviceSeconds <= 0 || usage.Msg.Usage[0].DeviceSeconds > time.Hour.Seconds() {
		t.Errorf("usage: %v, %v", usage, err)
	}
}
