package instances

import (
	"context"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/npu"
	"skerry.internal/runnerd/internal/instance/instancestate"
	"skerry.internal/sandbox/supervisor"
)

// examineChips marks a run whose own chips have spoiled it, or annotates it if they may have. Its sandbox has ended.
func (r *Run) examineChips(ctx context.Context, exit supervisor.Exit) {
	x, cfg, record := r.Instance, &r.Instance.m.cfg, r.Instance.Record()
	if cfg.Chips == nil || record.Launch.Devices == nil || exit.Kind == supervisor.KindStartFailed {
		return
	}
	how := npu.Stopped // any of its commands may have failed
	if exit.Cause == exitcause.MainEnded && exit.Main != nil && exit.Main.Code != 0 {
		how = npu.Failed
	}
	// If the daemon stops, the next one repeats this.
	switch _, cause, detail, _ := cfg.Chips.Examine(ctx, x.id, how); {
	case ending.IsFault(cause):
		x.Note(instancestate.Fault{Cause: cause, Detail: detail})
	case cause != "":
		x.Note(instancestate.Suspected{{Cause: cause, Detail: detail}})
	}
}
