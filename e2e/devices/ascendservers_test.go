package devices

import (
	"fmt"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/npu/nputest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// manualsReset is the command in docs/operate/device-health.md.
const manualsReset = `yes | npu-smi set -t reset -i "$CARD" -c 0`

// ascendRunner is a runner on a simulated server with four chips.
type ascendRunner struct {
	dockertest.Site
	t      *testing.T
	d      *devtest.Dev
	server *nputest.Ascend
	kind   nputest.ServerType
	// nodes are the numbers of the chips' nodes.
	nodes []int
}

// newAscendRunner takes npu.ascend.scan, and more keys under npu.
func newAscendRunner(t *testing.T, kind nputest.ServerType, scan, keys string) ascendRunner {
	t.Helper()
	r := ascendRunner{t: t, kind: kind, nodes: []int{0, 1, 2, 3}}
	physical := r.nodes
	switch kind {
	case nputest.A2Box16:
		physical = []int{0, 1, 8, 9}
		r.nodes = physical
	case nputest.Ascend950: // its nodes have the logic ids
		physical = []int{0, 1, 5, 6}
	default:
	}
	r.server = nputest.NewAscend(t, kind, physical...)
	reset := strings.Replace(manualsReset, "npu-smi", r.server.Root+"/npu-smi", 1)
	// After a restart in the middle of a reset, the chips are unavailable for reset_timeout and another minute.
	keys = fmt.Sprintf("npu: {%s scan_every: 300ms, health: {reset_wait: 0s, reset_timeout: 30s, reset_command: '%s'}, ", keys, reset)
	config := strings.NewReplacer("npu: {", keys, "scan: host", "scan: "+scan).Replace(ascendConfig(r.server))
	r.Site = dockertest.Config{Runner: config}.Start(t)
	r.d = r.Machines.D
	return r
}

// during runs a command that ends with the given one after change has been applied to its chip.
func (r ascendRunner) during(change func(*nputest.Chip), last string) (e *skerryv1.Execution, node int) {
	r.t.Helper()
	c := r.d.Admin()
	id := c.Start(r.t, "npu-smi info >/dev/null || true; echo up; "+untilStopped+"; rm stop; "+last, &skerryv1.RunOptions{Npu: 1}).Id
	r.d.Eventually("it runs", func() bool { return c.Log(r.t, id, "stdout") != "" })
	if _, err := fmt.Sscanf(ids(c.Get(r.t, id)), "ascend%d", &node); err != nil {
		r.t.Fatal(err)
	}
	r.server.Change(node, change)
	r.d.Signal("stop")
	return c.Wait(r.t, id), node
}

func code(codes ...string) func(*nputest.Chip) { return func(c *nputest.Chip) { c.Codes = codes } }

func (r ascendRunner) leases() {
	c := r.d.Admin()
	e := c.Wait(r.t, c.Start(r.t, "npu-smi info", &skerryv1.RunOptions{Npu: 1}).Id)
	if r.kind == nputest.A3 {
		wantEnd(r.t, e, "failed", "exited", "unless it has both dies of a card")
	} else if e.State != "completed" || strings.Count(e.Stdout.GetText(), "| OK") != 1 {
		r.t.Errorf("a lease of one chip: %v", e)
	}
	r.d.AwaitChips(r.t, "ffff")
	table, field := "1.0", "device_ip"
	if r.kind == nputest.A3 {
		table, field = "1.2", "super_device_id"
	}
	c.Prints(r.t, &skerryv1.RunOptions{Npu: 2, Nodes: 1, RankTable: table}, "npu-smi info | grep -c OK; grep -c "+field+" $RANK_TABLE_FILE", "2\n2\n")
	r.Expect(`echo chips $(docker run --rm --device /dev/davinci6 --device /dev/davinci7 $IMAGE npu-smi info | grep -c OK) \
		$(docker run --rm -e ASCEND_VISIBLE_DEVICES=0-1 $IMAGE npu-smi info | grep -c OK)`, "chips 2 2\n")
	r.d.AwaitChips(r.t, "ffff")
}

func (r ascendRunner) faults() {
	e, node := r.during(code("81078603"), "false") // a link is down
	wantEnd(r.t, e, "failed", "exited")
	r.d.AwaitChips(r.t, "ffff")
	r.server.Change(node, code())

	e, node = r.during(code("80C98008"), "true")
	wantEnd(r.t, e, "failed", "device_fault", "80C98008", "multi-bit ECC error")
	r.server.Change(node, code())
	r.d.AwaitChips(r.t, "ffff")

	e, node = r.during(code("80818C00"), "true")
	wantEnd(r.t, e, "failed", "device_fault", "80818C00", "precision fault")
	r.server.Change(node, code())
	r.d.AwaitChips(r.t, r.states(node, "q"))
	if _, err := r.d.Admin().NPU.DrainDevice(r.t.Context(), connect.NewRequest(&skerryv1.DrainDeviceRequest{Runner: "local", DeviceId: fmt.Sprint("ascend", node)})); err != nil {
		r.t.Fatal(err)
	}
	r.d.AwaitChips(r.t, "ffff")
	if resets := r.server.Chip(node).Resets; resets > 0 {
		r.t.Errorf("%d resets", resets)
	}
}

// states returns the letters of free chips, except for one.
func (r ascendRunner) states(node int, letter string) (all string) {
	for _, n := range r.nodes {
		if n == node {
			all += letter
		} else {
			all += "f"
		}
	}
	return all
}

// reset wedges the second chip of a card, while the other chips are leased.
func (r ascendRunner) reset() {
	anna, _ := r.d.Agent("anna")
	hold := func() string {
		id := anna.Start(r.t, "npu-smi info || true; sleep 600", &skerryv1.RunOptions{Npu: 1, Concurrent: new(true)}).Id
		r.d.Eventually("it opens its chip", func() bool { return anna.Log(r.t, id, "stdout") != "" })
		return id
	}
	holders := []string{hold(), hold(), hold()}
	e, node := r.during(func(c *nputest.Chip) { c.Wedged = true }, "false")
	wantEnd(r.t, e, "failed", "device_fault", "aclrtSynchronizeStream")
	for _, id := range holders {
		if _, err := anna.Executions.CancelExecution(r.t.Context(), connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: id})); err != nil {
			r.t.Fatal(err)
		}
		anna.Wait(r.t, id)
	}
	r.d.AwaitChips(r.t, "ffff")
	if resets := r.server.Chip(node).Resets; resets != 1 {
		r.t.Errorf("%d resets", resets)
	}
}

func (r ascendRunner) wantNoMishaps() {
	if got := r.server.Mishaps(); got != (nputest.Mishaps{}) {
		r.t.Errorf("%+v", got)
	}
}

func tryServer(t *testing.T, kind nputest.ServerType, scan string) {
	t.Helper()
	t.Run(string(kind)+" "+scan, func(t *testing.T) {
		t.Parallel()
		r := newAscendRunner(t, kind, scan, "")
		r.d.AwaitChips(t, "ffff")
		r.leases()
		r.faults()
		if scan == "host" {
			r.reset()
		}
		r.wantNoMishaps()
	})
}

//skerry:test needs=docker
func TestDockerClientsAndLeasesOnAStockA3(t *testing.T) {
	t.Parallel()
	tryServer(t, nputest.A3, "host")
	tryServer(t, nputest.A3, "sandbox")
}

//skerry:test needs=docker
func TestDockerClientsAndLeasesOnEveryOtherServer(t *testing.T) {
	t.Parallel()
	for _, kind := range nputest.ServerTypes() {
		if kind != nputest.A3 {
			tryServer(t, kind, "host")
			tryServer(t, kind, "sandbox")
		}
	}
}

// A job with --gres=npu:1 has one die, which npu-smi cannot read.
func TestRunnerWithOneDie(t *testing.T) {
	t.Parallel()
	for name, independent := range map[string]bool{"stock": false, "multi-die-policy 1": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := nputest.NewAscend(t, nputest.A3, 0, 1, 2, 3)
			server.Set(nputest.Settings{IndependentDies: independent})
			config := strings.NewReplacer("npu: {", "npu: {only: [ascend3], ", "scan: host", "scan: sandbox").Replace(ascendConfig(server))
			h := sharedHost{t: t, Dev: devtest.NewWith(t, []string{"--runner-config", devtest.WriteFile(t, t.TempDir()+"/runnerd.yaml", config)})}
			h.AwaitChips(t, "f")
			wantEnd(t, h.run("false"), "failed", "exited")
			id := h.Admin().Start(t, "echo up; "+untilStopped+"; false", &skerryv1.RunOptions{Npu: 1}).Id
			h.Eventually("it runs", func() bool { return h.Admin().Log(t, id, "stdout") != "" })
			server.Change(3, func(c *nputest.Chip) { c.Wedged = true })
			h.Signal("stop")
			wantEnd(t, h.Admin().Wait(t, id), "failed", "device_fault")
			if opens := server.Chip(2).Opens; opens > 0 {
				t.Errorf("the other die was opened %d times", opens)
			}
		})
	}
}

func TestI12AscendChipThatCannotBeReadAfterAFailure(t *testing.T) {
	eachVendor(t, "ascend isolated", "scan_every: 1h", func(t *testing.T, h sharedHost) {
		id := h.Admin().Start(t, "echo up; "+untilStopped+"; false", &skerryv1.RunOptions{Npu: 1}).Id
		h.Eventually("it runs", func() bool { return h.Admin().Log(t, id, "stdout") != "" })
		h.server.Set(nputest.Settings{InitError: -8009})
		h.Signal("stop")
		wantEnd(t, h.Admin().Wait(t, id), "failed", "device_fault", "-8009", "could not be read after the failure")
	})
}

func TestOperatorsFaultCodes(t *testing.T) {
	eachVendor(t, "ascend isolated nvidia", `scan_every: 1h, fault_codes: {0x80e01801: ignore, "Xid 48": ignore, 81078603: quarantine, xid13: quarantine}`, func(t *testing.T, h sharedHost) {
		h.raise("80E01801", 48)
		wantEnd(t, h.run("false"), "failed", "exited")
		id := h.Admin().Start(t, "echo up; "+untilStopped, &skerryv1.RunOptions{Npu: 1}).Id
		h.Eventually("it runs", func() bool { return h.Admin().Log(t, id, "stdout") != "" })
		h.raise("81078603", 13)
		h.Signal("stop")
		wantEnd(t, h.Admin().Wait(t, id), "failed", "device_fault")
		h.AwaitChips(t, "q")
	})
}
