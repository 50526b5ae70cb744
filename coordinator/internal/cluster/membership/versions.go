package membership

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"skerry.internal/internal/base/pause"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

const versionsPoll = time.Second

// RaiseVersion lets newer commands in once all members know them.
func (c *Members) RaiseVersion(ctx context.Context) error {
	view := c.Node.Read()
	lowest := c.HighestCommand()
	for _, s := range c.Node.Servers() {
		if s.Suffrage == raft.Voter || view.Member(string(s.ID)) != nil {
			lowest = min(lowest, view.Member(string(s.ID)).GetCommandVersion())
		}
	}
	if lowest <= view.ActiveVersion() {
		return nil
	}
	_, err := c.Node.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_RaiseVersion{RaiseVersion: &raftlogv1.RaiseVersion{Version: lowest}}})
	if err == nil {
		c.Logger.InfoContext(ctx, "command version raised", "version", lowest)
	}
	return err
}

// WatchVersions is a leader task.
func (c *Members) WatchVersions(ctx context.Context) {
	for ctx.Err() == nil {
		if err := c.RaiseVersion(ctx); err != nil && ctx.Err() == nil {
			c.Logger.WarnContext(ctx, "raise command version", "error", err)
		}
		pause.For(ctx, versionsPoll)
	}
}
