//go:build long

package check

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	fabric   = "network: {policies: {fabric: {host: true, interface: lo}}}\n"
	twoChips = "npu: {drivers: [fake], fake: 2}\n"
)

var allowBinds = fmt.Sprintf("binds: {trees: [%q]}\n", os.TempDir())

func TestCheckPassesOnRunners(t *testing.T) {
	a := devtest.NewApartWith(t, "", fabric+twoChips+allowBinds, "a", "b")
	start(t, a.Dev, "a").ends(0).has("passed", "command doctor "+afterCommand, "").has("passed", "devices gang", "2 devices")
}

func TestCheckPassesWithOneID(t *testing.T) {
	d := devtest.NewSingleIDDev(t, nil)
	defer wantNoFailuresCounted(t, d)
	start(t, d).ends(0).has("passed", "command doctor isolation network limits environment transfer instance", "").
		has("skipped", "bind", "another Unix user")
}

func TestCheckPassesOnAPoolWithoutPilots(t *testing.T) {
	config := fabric + twoChips + allowBinds + "slots: 1\n"
	s := devtest.NewPoolSite(t, devtest.CPUPool(), &skerryv1.PoolSpec{Name: "lab", Slots: 1, Npus: 2, MaxPilots: 2, MaxNodes: 2, Projects: []string{"bio"}})
	r := start(t, s.Dev, "lab")
	s.AwaitDemand("lab", 1, 1)
	single := s.Pilot("lab", config)
	s.Nodes[single].Cmd.Wait() // the gang's job replaces it
	s.Eventually("the gang's demand", func() bool { p := s.Pool("lab"); return len(p.GangDemand) == 1 && len(p.Pilots) == 0 })
	job := devtest.Succeed(t, s.Pools.CreatePilot, &skerryv1.CreatePilotRequest{Pool: "lab", Nodes: 2})
	for _, p := range append(job.Others, job) {
		s.Join(p.Pilot.Name, p.JoinToken, config)
	}
	r.ends(0).has("passed", "command doctor "+afterCommand, "")
	s.AwaitEnd(job.Pilot.Name, "IDLE")
	s.AwaitEnd(job.Others[0].Pilot.Name, "IDLE")
}

func TestCheckCleansUpRunningWork(t *testing.T) {
	a := devtest.NewApartWith(t, "", "slots: 1\n", "a")
	instances := func() uint32 {
		return devtest.Succeed(t, a.Machines(t, a.Ready.Token).API().ListInstances, &skerryv1.ListInstancesRequest{Everybody: true}).Total
	}
	r := start(t, a.Dev)
	a.Eventually("an instance", func() bool { return instances() > 0 })
	r.cmd.Process.Signal(os.Interrupt)
	r.ends(2).has("passed", "command", "").has("not run", "gang", "interrupted")
	if n := instances(); n > 0 {
		t.Errorf("%d instances are left", n)
	}
}

func TestCheckPassesWithContainerd(t *testing.T) {
	d, _ := devtest.NewContainerdDev(t, "")
	start(t, d).ends(0).has("passed", "command doctor isolation network limits environment transfer", "").has("skipped", "instance bind", "containerd")
}

var failureCount = regexp.MustCompile(`(?m)^skerry_\w+(executions_total\{state="(failed|cancelled|unknown)"|(faults|spoiled|failed_calls)_total\{).* [1-9]\d*$`)

// wantNoFailuresCounted expects that the commands which a check kills are in no count of failures, unlike an agent's.
func wantNoFailuresCounted(t *testing.T, d *devtest.Dev) {
	ann, _ := d.Agent("ann")
	ann.Sh(t, "exit 1")
	want := []string{`skerry_runner_executions_total{state="failed",verdict="exited"} 1`}
	if got := failureCount.FindAllString(d.Metrics(), -1); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
