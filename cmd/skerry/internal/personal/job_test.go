package personal

import (
	"io"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"skerry.internal/internal/format/slurm"
)

func TestAJobInheritsHandoverAndDevices(t *testing.T) {
	for _, tt := range []struct {
		name, saved, gres string
		given             keys
		left, handover    time.Duration
		devices           uint32
	}{
		{name: "defaults", saved: "cpus: 1", left: time.Hour, handover: 5 * time.Minute},
		{name: "saved", saved: "handover: 20m, devices: 8", left: time.Hour, handover: 20 * time.Minute, devices: 8},
		{name: "short job", saved: "handover: 20m", left: 119 * time.Second, handover: 59 * time.Second},
		{name: "pool with a GRES", saved: "gres: 'x:8', devices: 8", left: time.Hour, handover: 5 * time.Minute},
		{name: "job with a GRES", saved: "devices: 8", gres: "npu:2", left: time.Hour, handover: 5 * time.Minute, devices: 2},
		{name: "flags", saved: "handover: 20m, devices: 8", given: keys{"handover": "40m", "devices": 1}, left: time.Hour, handover: 40 * time.Minute, devices: 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, _ := Open(t.TempDir(), io.Discard)
				os.WriteFile(c.path(runnerFile), nil, 0o600)
				os.WriteFile(c.path(poolsFile), []byte("pools: {slurm: {"+tt.saved+"}}"), 0o600)
				cfg, err := c.jobPool(Options{PoolKeys: tt.given}, slurm.Shape{Nodes: 1, CPUs: 1, Mebibytes: 1024, GRES: tt.gres, End: time.Now().Add(tt.left)})
				if err != nil {
					t.Fatal(err)
				}
				if p := cfg.Pools["slurm"]; p.Handover.D() != tt.handover || *p.Devices != tt.devices {
					t.Errorf("handover %v, %d devices", p.Handover, *p.Devices)
				}
			})
		})
	}
}
