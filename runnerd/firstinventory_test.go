package runnerd

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/prometheus/client_golang/prometheus"

	"skerry.internal/npu/nputest"
	"skerry.internal/proto/link"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
	"skerry.internal/sandbox/sandboxtest"
)

func TestAttachReportsTheChipsOfASlowTool(t *testing.T) {
	d, attached, answer := runWithWaitingTool(t, time.Hour)
	select {
	case res := <-attached:
		t.Fatalf("the runner attached before it had read its chips: %v", res)
	case <-time.After(300 * time.Millisecond):
	}
	answer()
	res := <-attached
	inventory := res.GetInventory()
	// Older coordinators read only the second.
	for _, devices := range [][]*skerryv1.DeviceCount{inventory.GetDevices(), res.GetRunner().GetDevices()} {
		if len(devices) != 1 || devices[0].GetCount() != 2 {
			t.Errorf("devices are %v, want 2 chips; faults: %v", devices, d.device.Devices.Faults())
		}
	}
	if inventory.GetScheduling().GetScanning() {
		t.Error("the runner reports that it is still scanning")
	}
	if inventory.GetCapacity() == nil || inventory.GetGangs() == nil || inventory.GetRoom() == nil || res.GetInstances() == nil ||
		!slices.Contains(inventory.GetServes(), skerryv1.PermissionNPU) {
		t.Errorf("the inventory is incomplete: %v", res)
	}
}

func TestRunnerAttachesWhileItsDeviceToolHangs(t *testing.T) {
	d, attached, _ := runWithWaitingTool(t, time.Millisecond)
	inventory := (<-attached).GetInventory()
	if devices := inventory.GetDevices(); len(devices) != 1 || devices[0].GetCount() != 0 {
		t.Errorf("devices are %v, want 0 chips", devices)
	}
	if !inventory.GetScheduling().GetScanning() {
		t.Error("the runner does not report that it is still scanning")
	}
	if faults := d.device.Devices.Faults(); len(faults) > 0 {
		t.Errorf("the runner waited until the tool had failed: %v", faults)
	}
}

// runWithWaitingTool runs a daemon with two chips, whose npu-smi blocks until answer is called.
func runWithWaitingTool(t *testing.T, scanWait time.Duration) (d *Daemon, attached <-chan *skerryv1.AttachResponse, answer func()) {
	sandboxtest.RequireBwrap(t)
	root := nputest.NewAscend(t, nputest.A2, 0, 1).Root
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(root, name), []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	write("waiting", "#!/bin/sh\nuntil [ -e "+root+"/answer ]; do sleep 0.05; done\nexec "+root+"/npu-smi \"$@\"\n")
	endpoint, attached := serveAttach(t)
	cfg := DefaultConfig()
	cfg.DataDir, cfg.Name, cfg.Sandbox.Shim, cfg.Coordinators = filepath.Join(t.TempDir(), "data"), "node1", shimBinary, []string{endpoint}
	cfg.Environments.Enabled = false
	cfg.NPU.Drivers, cfg.NPU.Only = []string{"ascend"}, []string{"ascend0", "ascend1"}
	cfg.NPU.Ascend = AscendPaths{Scan: "host", SMI: root + "/waiting", Dev: root + "/dev", Driver: root + "/driver", Toolkit: root + "/ascend-toolkit/latest"}
	d, err := New(t.Context(), cfg, Deps{Logger: slog.New(slog.DiscardHandler), Metrics: prometheus.NewRegistry(), scanWait: scanWait})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = d.Close() })
	var running sync.WaitGroup
	running.Go(func() {
		if err := d.Run(t.Context(), func() (string, error) { return "token", nil }); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(running.Wait)
	return d, attached, func() { write("answer", "") }
}

// serveAttach stands in for a coordinator, and delivers the first answer to Attach.
func serveAttach(t *testing.T) (endpoint string, attached <-chan *skerryv1.AttachResponse) {
	answers := make(chan *skerryv1.AttachResponse, 1)
	var first sync.Once
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		first.Do(func() {
			res, err := attachOnce(t.Context(), w, r)
			if err != nil {
				t.Error(err)
			}
			answers <- res
		})
	}))
	t.Cleanup(server.Close)
	return server.URL, answers
}

func attachOnce(ctx context.Context, w http.ResponseWriter, r *http.Request) (*skerryv1.AttachResponse, error) {
	conn, err := link.Accept(w, r, link.Welcome{})
	if err != nil {
		return nil, err
	}
	client, err := link.NewClientConn(ctx, conn)
	if err != nil {
		return nil, err
	}
	defer func() { _ = client.Close() }()
	control := skerryv1connect.NewRunnerControlServiceClient(client, link.BaseURL)
	res, err := control.Attach(ctx, connect.NewRequest(&skerryv1.AttachRequest{ClusterId: "cl_1", RunnerNumber: 1}))
	if err != nil {
		return nil, err
	}
	return res.Msg, nil
}
