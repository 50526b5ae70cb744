package runnerd

import (
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"skerry.internal/sandbox/sandboxtest"
)

// After the loss of all coordinators, runners refused the cluster that went on
// with the saved state, and so all files were out of reach.
func TestAttachToTheClusterThatGoesOn(t *testing.T) {
	sandboxtest.RequireBwrap(t)
	cfg := DefaultConfig()
	cfg.DataDir, cfg.Name, cfg.Sandbox.Shim = filepath.Join(t.TempDir(), "data"), "node1", shimBinary
	d, err := New(t.Context(), cfg, Deps{Logger: slog.New(slog.DiscardHandler), Metrics: prometheus.NewRegistry()})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = d.Close() }()
	for _, tt := range []struct {
		name, cluster string
		number        uint32
		former        []string
		ok            bool
	}{
		{"first", "cl_1", 7, []string{""}, true},
		{"another one", "cl_2", 7, []string{""}, false},
		{"one that goes on with others", "cl_2", 7, []string{"cl_3"}, false},
		{"with another number", "cl_2", 8, []string{"cl_1"}, false},
		{"the first again", "cl_1", 7, nil, true},
		{"the one that goes on", "cl_2", 7, []string{"cl_3", "cl_1"}, true},
		{"the first, which is over", "cl_1", 7, nil, false},
	} {
		if err := d.cluster.Claim.Attach(t.Context(), tt.cluster, tt.number, tt.former...); (err == nil) != tt.ok {
			t.Errorf("%s: %v", tt.name, err)
		}
	}
	const both = "belongs to cluster cl_2, but the coordinator to cluster cl_9"
	if err := d.cluster.Claim.Attach(t.Context(), "cl_9", 1); err == nil || !strings.Contains(err.Error(), both) {
		t.Errorf("another cluster with another number: %v", err)
	}
}
