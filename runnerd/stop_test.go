package runnerd

import (
	"context"
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"skerry.internal/envmgr"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/sandbox/sandboxtest"
)

// An orderly stop of the daemon, as for an upgrade, must not fail the work that it interrupts.
//
//skerry:test slow
func TestI2StoppedDuringAStart(t *testing.T) {
	t.Parallel()
	sandboxtest.RequireBwrap(t)
	for name, work := range map[string]struct {
		ask   asker
		check func(*testing.T, faultReport, string)
	}{"commands": {(*faultReport).ask, checkFaults}, "environment": {(*faultReport).askEnvironment, checkChange}} {
		for _, stopAt := range []string{"turn", "sandbox made", "input written", "started"} {
			t.Run(name+"/"+stopAt, func(t *testing.T) {
				t.Parallel()
				cfg := DefaultConfig()
				cfg.DataDir = filepath.Join(faultDir(t), "data")
				cfg.Name = "node1"
				cfg.Sandbox.Shim = shimBinary
				if _, err := askUntil(t, cfg, work.ask, stopAt); err == nil {
					t.Fatal("the daemon did not stop")
				}
				report, err := askUntil(t, cfg, work.ask, "")
				if err != nil {
					t.Fatal(err)
				}
				work.check(t, report, "stopped at "+stopAt)
			})
		}
	}
}

type asker func(*faultReport, context.Context, *Daemon) error

// askUntil does some work with a new daemon, which stops at a step.
func askUntil(t *testing.T, cfg Config, ask asker, stopAt string) (faultReport, error) {
	t.Helper()
	ctx, cancel := context.WithCancel(waittest.Context(t))
	defer cancel()
	report := faultReport{metrics: prometheus.NewRegistry()}
	var d *Daemon
	deps := Deps{managers: []envmgr.Manager{shell{}}, Logger: slog.New(slog.NewTextHandler(t.Output(), nil)), Metrics: report.metrics}
	deps.Step = func(step string) {
		if step == stopAt {
			d.stopWork()
			cancel()
		}
	}
	d, err := New(t.Context(), cfg, deps)
	if err != nil {
		t.Fatal(err)
	}
	d.exec.ReleaseQueue()
	asked := ask(&report, ctx, d)
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	return report, asked
}
