package main

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/cmd/runnerd/internal/pilot"
)

func TestAPilotListensForMetricsOnlyIfConfigured(t *testing.T) {
	for text, want := range map[string]string{"slots: 2": "", "metrics_listen: 127.0.0.1:9464": "127.0.0.1:9464", "metrics_listen: ':9000'": ":9000"} {
		o := pilotOptions{Options: pilot.Options{Name: "cpu-pilot-1"}, config: filepath.Join(t.TempDir(), "pilot.yaml")}
		if err := os.WriteFile(o.config, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		cfg, err := o.load([]string{"head"})
		if err == nil {
			cfg, err = o.Confine(t.Context(), cfg, pilot.Job{CPUs: 1}, t.TempDir())
		}
		if err != nil || cfg.MetricsListen != want {
			t.Errorf("%s: metrics_listen is %q, %v", text, cfg.MetricsListen, err)
		}
	}
}

func TestOnlyAPilotContinuesWithoutItsMetricsPort(t *testing.T) {
	var said strings.Builder
	log := slog.New(slog.NewTextHandler(&said, nil))
	first, err := listenForMetrics(log, "127.0.0.1:0", true)
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()
	if ln, err := listenForMetrics(log, first.Addr().String(), true); ln != nil || err != nil || !strings.Contains(said.String(), "metrics_listen is not served") {
		t.Errorf("a second pilot: %v, %v, %q", ln, err, said.String())
	}
	if _, err := listenForMetrics(log, first.Addr().String(), false); err == nil {
		t.Error("a permanent runner starts without its port")
	}
}
