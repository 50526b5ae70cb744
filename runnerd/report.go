package runnerd

import (
	"context"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Probe returns once the journal's writer, the execution engine and admission have
// each responded. It blocks if one is stuck. A full disk or an unreachable
// coordinator does not block it, because a restart would not help.
func (d *Daemon) Probe(ctx context.Context) {
	_ = d.disk.Journal.SetMeta(ctx, nil) // an empty transaction
	d.exec.Engine.Load()
	d.exec.Engine.Capacity()
}

// report adds the result of the host's probes at startup to the process's report.
func (d *Daemon) report(ctx context.Context, req *skerryv1.ReportDaemonRequest) *skerryv1.ReportDaemonResponse {
	s := d.settings.Load()
	out := d.deps.Report(ctx, req, s.loaded)
	if out.Files != nil {
		probed := d.host.Sandboxes.Report()
		out.Files["doctor.txt"] = Diagnosis{Report: probed, Warnings: s.warnings()}.withShortcomings(probed).String()
	}
	return out
}
