package workspace

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/files/homelimits"
)

// visiting has the limits of a workspace's home runner, or nil if the workspace is at home.
type visiting struct {
	changing sync.Mutex
	limits   atomic.Pointer[skerryv1.WorkspaceLimits]
	// usage came with the last handover. It counts only while limits is set.
	usage atomic.Pointer[homelimits.Usage]
}

func (w *Workspace) limits() limits {
	own, home := w.manager.limits(), w.visiting.limits.Load()
	if home == nil {
		return own
	}
	return limits{home.GetUploadBytes(), Quota{Bytes: home.GetWorkspaceBytes(), Entries: home.GetWorkspaceEntries(), Project: own.Quota.Project}}
}

// SetHomeLimits makes a visiting workspace keep the limits of its home runner, also after a restart. With nil, this runner's apply.
func (w *Workspace) SetHomeLimits(ctx context.Context, home *skerryv1.WorkspaceLimits) error {
	if old := w.visiting.limits.Load(); old == home || proto.Equal(old, home) {
		return nil
	}
	w.visiting.changing.Lock()
	defer w.visiting.changing.Unlock()
	if err := homelimits.Write(context.WithoutCancel(ctx), w.manager.journal, w.ID, home); err != nil {
		return fmt.Errorf("record the limits of the workspace's home: %w", err)
	}
	w.visiting.limits.Store(home)
	w.Announce()
	return w.meter.reset()
}

func (w *Workspace) loadHomeLimits(ctx context.Context) error {
	home, err := homelimits.Read(ctx, w.manager.journal, w.ID)
	if err != nil {
		return err
	}
	w.visiting.limits.Store(home)
	usage, err := homelimits.ReadUsage(ctx, w.manager.journal, w.ID)
	w.visiting.usage.Store(&usage)
	return err
}
