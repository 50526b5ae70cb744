package execution

import (
	"context"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/linux/ondemand"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/sandbox/supervisor"
)

// causes is what the daemon's Instances add to that released interface.
type causes interface {
	CountEmulated(id string, v *skerryv1.Verdict, main bool)
	StopWhere(match func(agent, workspace string) bool, cause, reason string) int
	Attribute(ctx context.Context, instance string, exit supervisor.Exit, reads ondemand.Report, v *skerryv1.Verdict, l *live.Launch)
}

func (w *InstanceWork) stopWhere(match func(agent, workspace string) bool, cause, reason string) int {
	if all, ok := w.Instances.(causes); ok {
		return all.StopWhere(match, cause, reason)
	}
	return w.StopEach(match, reason)
}

// attribute gives a result its owner. One that the cluster owns is never a success (I12).
func (w *InstanceWork) attribute(ctx context.Context, x *live.Execution, end finished, result *skerryv1.Execution) {
	if all, ok := w.Instances.(causes); ok && x.Plan.RunsIn != "" {
		in := x.Launch.Instance
		all.Attribute(ctx, x.Plan.RunsIn, end.Exit, end.reads, result.Verdict, &x.Launch)
		if in.Emulated != "" {
			all.CountEmulated(x.Plan.RunsIn, result.Verdict, in.Main != nil)
		}
	}
	if ending.Complete(result.Verdict).Owner == ending.Cluster && result.State == skerryv1.StateCompleted {
		result.State = skerryv1.StateFailed
	}
}
