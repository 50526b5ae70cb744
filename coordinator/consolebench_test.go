//go:build bench

package coordinator

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/link"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// TestMeasureConsole loads pages with 500 simulated runners, which have 16 devices and 20 executions each.
func TestMeasureConsole(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := startWithDeps(t, testConfig(t.TempDir()), Deps{Logger: slog.New(slog.DiscardHandler)})
		var runners sync.WaitGroup
		t.Cleanup(runners.Wait)
		for i := range 500 {
			name := fmt.Sprintf("npu-%03d", i)
			token := k.token(skerryv1.RoleRunner, name)
			runners.Go(func() {
				cfg := link.RunConfig{Dial: dial, Endpoints: []string{k.url}, Token: func() (string, error) { return token, nil }, Name: name}
				_ = link.Run(t.Context(), cfg, busyRunner(t.Context(), name, uint32(i+1)), slog.New(slog.DiscardHandler))
			})
		}
		admin := k.token(skerryv1.RoleAdmin, "admin")
		waittest.Until(k.t, "all runners have reported", func() bool {
			var queued uint32
			for _, l := range k.links.All() {
				queued += l.Queued.Load()
			}
			return queued == 500*4
		})
		get := signIn(t, k.http1, k.url, admin)
		for _, page := range []string{"fleet", "devices", "queue", "queue?runner=npu-250", "runners/npu-250", "agents", "tokens", "workspaces"} {
			var took []time.Duration
			size := 0
			for range 21 {
				began := time.Now()
				status, body := get(page)
				if took, size = append(took, time.Since(began)), len(body); status != http.StatusOK {
					t.Fatalf("%s: %d %s", page, status, body)
				}
			}
			slices.Sort(took)
			t.Logf("%-22s p50 %5.1f ms, %3d kB (budget 100 ms, 200 kB)", page, took[10].Seconds()*1000, size/1000)
		}
	})
}

func busyRunner(ctx context.Context, name string, number uint32) http.Handler {
	r := newNamed(name)
	r.Report(&skerryv1.WatchWorkspacesResponse{Running: 16, Queued: 4, Inventory: true, Devices: []*skerryv1.DeviceCount{{Kind: "ascend", Count: 16}},
		Room: &skerryv1.HostRoom{Memory: 1 << 40, MemoryFree: 1 << 38, Disk: 1 << 42, DiskFree: 1 << 41}})
	executions, devices := &skerryv1.ListExecutionsResponse{}, &skerryv1.ListDevicesResponse{Runner: name, Queued: 4}
	for i := range 20 {
		at := time.Now().Add(-time.Duration(i) * time.Minute)
		e := &skerryv1.Execution{Id: ids.New(ids.Execution, number, at).String(), Agent: fmt.Sprint("agent-", number, "-", i), Runner: name,
			State: skerryv1.StateQueued, WaitingFor: "devices: 0 of 16 are free", Times: &skerryv1.Times{Accepted: timestamppb.New(at)}}
		if executions.Executions = append(executions.Executions, e); i >= 4 {
			e.State, e.WaitingFor, e.Devices = skerryv1.StateRunning, "", []*skerryv1.DeviceUse{{Id: fmt.Sprint("ascend", i-4)}}
			devices.Devices = append(devices.Devices, &skerryv1.Device{Id: e.Devices[0].Id, State: "held", Health: "ok", Utilization: new(87.0), TemperatureCelsius: new(61.0),
				Lease: &skerryv1.DeviceLease{ExecutionId: e.Id, Agent: e.Agent, Since: e.Times.Accepted}})
		}
	}
	mux := http.NewServeMux()
	mux.Handle("/", r.Handler(ctx))
	respond[skerryv1.ListExecutionsRequest](mux, rpc.ExecutionServiceListExecutionsProcedure, executions)
	respond[skerryv1.ListDevicesRequest](mux, rpc.NPUServiceListDevicesProcedure, devices)
	return mux
}

func respond[Req, Res any](mux *http.ServeMux, procedure string, res *Res) {
	mux.Handle(procedure, connect.NewUnaryHandlerSimple(procedure, func(context.Context, *Req) (*Res, error) { return res, nil }))
}
