package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// newNPUs is a dev with pretended chips, each probed in a real sandbox and free.
// What is wrong with them stands in files of the directory.
func newNPUs(t *testing.T, count string) (d *dev, state string) {
	t.Helper()
	state = t.TempDir()
	d = newDev(t, "SKERRY_RUNNERD_NPU_DRIVERS=fake", "SKERRY_RUNNERD_NPU_FAKE="+count, "SKERRY_RUNNERD_NPU_FAKE_STATE="+state, "SKERRY_RUNNERD_NPU_SCAN_EVERY=100ms")
	d.eventually("all chips are free", func() bool { return !strings.Contains(d.chips(t), "-") })
	d.awaitOffered(t, strings.Count(d.chips(t), "f"))
	return d, state
}

// chips gives a letter for each chip's state: f(ree), h(eld), w(ithdrawn), d(rained), or - before that is known.
func (d *dev) chips(t *testing.T) string {
	t.Helper()
	res, err := d.admin().npu.ListDevices(t.Context(), connect.NewRequest(&skerryv1.ListDevicesRequest{}))
	if err != nil {
		t.Fatal(err)
	}
	out := ""
	for _, c := range res.Msg.Devices {
		letter := c.State[:1]
		if c.State == "reclaiming" {
			letter = "-"
		}
		out += letter
	}
	if out == "" {
		return "-"
	}
	return out
}

func (d *dev) awaitChips(t *testing.T, want string) {
	t.Helper()
	got := ""
	defer func() {
		if got != want {
			t.Errorf("chips are %s, want %s", got, want)
		}
	}()
	d.eventually("chips are "+want, func() bool { got = d.chips(t); return got == want })
	d.awaitOffered(t, strings.Count(want, "f")+strings.Count(want, "h"))
}

// awaitOffered waits until placement counts at least n chips. The coordinator
// learns of them with the runner's next load report.
func (d *dev) awaitOffered(t *testing.T, n int) {
	t.Helper()
	d.eventually("the coordinator counts the chips", func() bool {
		res, err := d.admin().run.ListRunners(t.Context(), connect.NewRequest(&skerryv1.ListRunnersRequest{}))
		return err == nil && len(res.Msg.Runners[0].Devices) > 0 && int(res.Msg.Runners[0].Devices[0].Count) >= n
	})
}

func ids(e *skerryv1.Execution) string {
	var out []string
	for _, d := range e.Devices {
		out = append(out, d.Id)
	}
	return strings.Join(out, " ")
}

const untilStopped = "while [ ! -e stop ]; do sleep 0.02; done"

func TestI8ChipsAreExclusive(t *testing.T) {
	t.Parallel()
	d, _ := newNPUs(t, "4")
	a, _ := d.agent("anna")
	b, _ := d.agent("ben")
	first := a.start(t, "ls /dev | grep fakenpu; echo $FAKE_VISIBLE_DEVICES; trap 'exit 0' TERM; sleep 60 & wait", &skerryv1.RunOptions{Npu: 3})
	d.awaitChips(t, "hhhf")
	second := b.start(t, "ls /dev | grep fakenpu", &skerryv1.RunOptions{Npu: 2})
	d.eventually("the second waits for chips", func() bool { return strings.Contains(b.get(t, second.Id).WaitingFor, "1 of 4 are free") })

	seen, err := b.npu.ListDevices(t.Context(), connect.NewRequest(&skerryv1.ListDevicesRequest{}))
	if err != nil || len(seen.Msg.Devices) != 4 || seen.Msg.Devices[0].State != "held" || seen.Msg.Devices[0].Lease != nil || seen.Msg.Queued != 1 {
		t.Errorf("another agent's leases: %v, %v", seen, err)
	}
	if _, err := b.npu.DrainDevice(t.Context(), connect.NewRequest(&skerryv1.DrainDeviceRequest{Runner: "local", DeviceId: "fake0"})); connect.CodeOf(err) != connect.CodePermissionDenied {
		t.Errorf("an agent drains: %v", err)
	}

	d.eventually("it saw its chips and no others", func() bool { return a.log(t, first.Id, "stdout") == "fakenpu0\nfakenpu1\nfakenpu2\n0,1,2\n" })
	if _, err := a.ex.CancelExecution(t.Context(), connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: first.Id})); err != nil {
		t.Fatal(err)
	}
	if ended := a.wait(t, first.Id); ids(ended) != "fake0 fake1 fake2" {
		t.Errorf("it had %s", ids(ended))
	}
	other := b.wait(t, second.Id)
	wantState(t, other, "completed", "exited")
	if out := b.log(t, second.Id, "stdout"); out != "fakenpu0\nfakenpu1\n" || len(other.Devices) != 2 {
		t.Errorf("it saw %q, and had %s", out, ids(other))
	}
	d.awaitChips(t, "ffff")
}

// A restart finds the lease of what goes on, and lends its chips to nobody else.
func TestI2ChipsSurviveKill9(t *testing.T) {
	t.Parallel()
	d, _ := newNPUs(t, "2")
	c := d.admin()
	running := c.start(t, untilStopped+"; test -c /dev/fakenpu1 && echo still there", &skerryv1.RunOptions{Npu: 2})
	d.awaitChips(t, "hh")
	d.kill()
	d.start()
	d.awaitChips(t, "hh")
	b, token := d.agent("ben")
	waiting := b.start(t, "true", &skerryv1.RunOptions{Npu: 1})
	d.eventually("the other waits", func() bool { return b.get(t, waiting.Id).WaitingFor != "" })
	d.kill() // also what waits is there again
	d.start()
	c, b = d.admin(), d.client(token)
	if e := b.get(t, waiting.Id); e.State != "queued" {
		t.Errorf("it does not wait any more: %v", e)
	}
	d.signal("stop")
	ended := c.wait(t, running.Id)
	wantState(t, ended, "completed", "exited")
	if ids(ended) != "fake0 fake1" || !strings.Contains(c.log(t, running.Id, "stdout"), "still there") {
		t.Errorf("%v", ended)
	}
	wantState(t, b.wait(t, waiting.Id), "completed", "exited")
	d.awaitChips(t, "ff")
}

// A chip that fails while it is held stays with its command, is lent to nobody
// afterwards, and comes back by itself.
func TestF42ChipFailsWhileHeld(t *testing.T) {
	t.Parallel()
	d, state := newNPUs(t, "2")
	c := d.admin()
	e := c.start(t, untilStopped, &skerryv1.RunOptions{Npu: 1})
	d.awaitChips(t, "hf")
	chip := filepath.Join(state, "chip0")
	if err := os.WriteFile(chip, []byte("critical\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	d.eventually("the fault is seen", func() bool {
		res, err := c.npu.ListDevices(t.Context(), connect.NewRequest(&skerryv1.ListDevicesRequest{}))
		return err == nil && res.Msg.Devices[0].Fault != "" && res.Msg.Devices[0].State == "held"
	})
	d.signal("stop")
	wantState(t, c.wait(t, e.Id), "completed", "exited")
	d.awaitChips(t, "wf")
	next := c.start(t, "true", &skerryv1.RunOptions{Npu: 1})
	if got := ids(c.wait(t, next.Id)); got != "fake1" {
		t.Errorf("lent %s", got)
	}
	if err := os.Remove(chip); err != nil {
		t.Fatal(err)
	}
	d.awaitChips(t, "ff")
}

func TestF43ChipsAreNotWasted(t *testing.T) {
	t.Parallel()
	d, _ := newNPUs(t, "1")
	a, _ := d.agent("anna")
	stubborn := a.start(t, "trap '' TERM; echo up; "+untilStopped, &skerryv1.RunOptions{Npu: 1})
	d.awaitChips(t, "h")
	b, _ := d.agent("ben")
	queued := b.start(t, "true", &skerryv1.RunOptions{Npu: 1})
	d.eventually("it waits", func() bool { return b.get(t, queued.Id).WaitingFor != "" })
	if _, err := b.ex.CancelExecution(t.Context(), connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: queued.Id})); err != nil {
		t.Fatal(err)
	}
	wantState(t, b.wait(t, queued.Id), "cancelled", "cancelled")
	// One that does not heed TERM is killed after its grace, and its chip is free again.
	if _, err := a.ex.CancelExecution(t.Context(), connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: stubborn.Id})); err != nil {
		t.Fatal(err)
	}
	wantState(t, a.wait(t, stubborn.Id), "cancelled", "cancelled")
	d.awaitChips(t, "f")

	for _, o := range []*skerryv1.RunOptions{{Npu: 2}, {Npu: 1, NpuKind: "ascend"}, {NpuKind: "fake"}} {
		_, err := a.ex.RunShell(t.Context(), connect.NewRequest(&skerryv1.RunShellRequest{Command: "true", Options: o}))
		if err == nil {
			t.Errorf("%v was accepted", o)
		}
	}
	admin := d.admin()
	if _, err := admin.npu.DrainDevice(t.Context(), connect.NewRequest(&skerryv1.DrainDeviceRequest{Runner: "local", DeviceId: "fake0", Drained: true})); err != nil {
		t.Fatal(err)
	}
	d.awaitChips(t, "d")
	d.kill()
	d.start()
	d.awaitChips(t, "d")
	usage, err := d.admin().npu.GetDeviceUsage(t.Context(), connect.NewRequest(&skerryv1.GetDeviceUsageRequest{To: nil}))
	if err != nil || len(usage.Msg.Usage) != 1 || usage.Msg.Usage[0].Agent != "anna" || usage.Msg.Usage[0].DeviceSeconds <= 0 || usage.Msg.Usage[0].DeviceSeconds > time.Hour.Seconds() {
		t.Errorf("usage: %v, %v", usage, err)
	}
}
