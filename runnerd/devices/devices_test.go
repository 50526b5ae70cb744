package devices

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/npu"
	"skerry.internal/npu/fake"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/journal"
)

// ascendLike has the chips of the fake driver under the vendor's kind.
type ascendLike struct{ *fake.Driver }

func (ascendLike) Name() string { return ascendKind }

func (a ascendLike) Scan(ctx context.Context) (npu.Scan, error) {
	s, err := a.Driver.Scan(ctx)
	for i := range s.Devices {
		s.Devices[i].Kind = ascendKind
	}
	return s, err
}

func open(t *testing.T, dir string) (*Devices, *journal.Journal) {
	t.Helper()
	j, err := journal.Open(t.Context(), dir)
	if err != nil {
		t.Fatal(err)
	}
	good := func(context.Context, npu.Driver, npu.Device) *npu.Fault { return nil }
	d, err := Open(t.Context(), npu.KeeperConfig{}, []npu.Driver{ascendLike{fake.New(fake.Config{Count: 2})}}, j, good, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return d, j
}

func TestMetricsOfALease(t *testing.T) {
	dir := t.TempDir()
	d, j := open(t, dir)
	d.Start(func(string) bool { return true })
	record := &skerryv1.Execution{Id: "ex_1", Agent: "anna", Times: &skerryv1.Times{Accepted: timestamppb.Now()}}
	if err := d.Acquire(t.Context(), record, execution.Launch{Timeout: time.Minute, Devices: &execution.Devices{Count: 2, Workload: "w.v1"}}); err != nil {
		t.Fatal(err)
	}
	// Another daemon finds the lease in the journal.
	d.Close()
	if err := j.Close(); err != nil {
		t.Fatal(err)
	}
	d, j = open(t, dir)
	defer func() { d.Close(); _ = j.Close() }()
	d.Start(func(id string) bool { return id == "ex_1" })
	if err := d.Scanned(t.Context()); err != nil {
		t.Fatal(err)
	}
	if held := d.Held("ex_1"); len(held) != 2 || held[1].Id != "fake1" {
		t.Fatalf("held %v", held)
	}
	for _, agents := range []bool{false, true} {
		reg := prometheus.NewPedanticRegistry()
		if err := d.Register(reg, agents); err != nil {
			t.Fatal(err)
		}
		agent := map[bool]string{true: "anna"}[agents]
		want := `
# HELP machine_npu_nums Number of Ascend devices, named as in the vendor's exporter.
# TYPE machine_npu_nums gauge
machine_npu_nums 2
# HELP npu_chip_info_hbm_total_memory Total device memory (HBM, if present). Ascend only, with the name and unit of the vendor's exporter.
# TYPE npu_chip_info_hbm_total_memory gauge
npu_chip_info_hbm_total_memory{id="0",model_name="FAKE-910",pcie_bus_info="0000:01:00.0"} 65536
npu_chip_info_hbm_total_memory{id="1",model_name="FAKE-910",pcie_bus_info="0000:01:00.1"} 65536
# HELP skerry_npu_held 1 for each leased device. The agent label is empty unless npu.metrics_agents is set.
# TYPE skerry_npu_held gauge
skerry_npu_held{agent="` + agent + `",device="fake0",workload="w.v1"} 1
skerry_npu_held{agent="` + agent + `",device="fake1",workload="w.v1"} 1
`
		if err := testutil.GatherAndCompare(reg, strings.NewReader(want), "machine_npu_nums", "npu_chip_info_hbm_total_memory", "skerry_npu_held"); err != nil {
			t.Error(err)
		}
		if problems, err := testutil.GatherAndLint(reg, "skerry_npu_held", "skerry_npu_devices", "skerry_npu_memory_bytes", "skerry_npu_queued_requests"); err != nil || len(problems) > 0 {
			t.Error(problems, err)
		}
	}
}

// Who used much before a restart comes after who used nothing.
func TestUseCountsOverARestart(t *testing.T) {
	dir := t.TempDir()
	d, j := open(t, dir)
	d.Close()
	now := time.Now()
	lease := journal.Lease{ID: "ex_0", Agent: "child", Devices: 2, Began: now.Add(-time.Hour), Body: []byte(`{"Request": {"Family": "heavy"}}`)}
	if err := errors.Join(j.BeginLease(t.Context(), lease), j.EndLease(t.Context(), lease.ID, now), j.Close()); err != nil {
		t.Fatal(err)
	}
	d, j = open(t, dir)
	defer func() { d.Close(); _ = j.Close() }()
	d.Start(func(string) bool { return true })
	acquire := func(ctx context.Context, id, agent string) error {
		record := &skerryv1.Execution{Id: id, Agent: agent, Times: &skerryv1.Times{Accepted: timestamppb.Now()}}
		return d.Acquire(ctx, record, execution.Launch{Timeout: time.Minute, Devices: &execution.Devices{Count: 2}})
	}
	if err := acquire(t.Context(), "ex_1", "other"); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var waits sync.WaitGroup
	defer waits.Wait()
	defer cancel()
	for i, agent := range []string{"heavy", "light"} {
		waits.Go(func() { _ = acquire(ctx, "ex_"+agent, agent) })
		for d.Queued() <= i {
			time.Sleep(time.Millisecond)
		}
	}
	heavy, _ := d.Outlook("ex_heavy")
	light, _ := d.Outlook("ex_light")
	if heavy.Ahead != 1 || light.Ahead != 0 {
		t.Errorf("%d come before who used much, %d before who did not", heavy.Ahead, light.Ahead)
	}
}
