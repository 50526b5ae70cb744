// Package ranks has what differs for an execution that is a rank of a gang: it waits at a barrier,
// and rank 0 leads the gang and stands for it. Package gang keeps the gang's state.
package ranks

import (
	"context"
	"errors"
	"path/filepath"

	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox/supervisor"
)

// Plan turns the ordinary plan of x, which has queue and files, into that of a rank.
func Plan(x *live.Execution, p live.Plan, queue *live.Queue, files live.WorkspaceFiles, g *Gangs) live.Plan {
	place, record := x.Launch.Rank, x.Record()
	r := &rank{Queue: queue, gangs: g, x: x, runner: record.Runner, of: record.RankOf, changed: make(chan struct{}), now: rankState{placed: true}}
	p.Gate, p.Launch, p.Mounts, p.StoppedByPeers = r, r.launch, place.Prefix, true
	switch {
	case place.Index > 0:
		r.follows = true
		p.Files = copiedFiles{files}
	case place.Size > 1:
		l := &leader{rank: r, done: make(chan struct{})}
		p.Gate, p.Group = l, l
	}
	return p
}

// Dir has what a rank keeps besides its supervisor's directory. For rank 0, that includes the gang's log.
func Dir(executions, id string) string { return filepath.Join(executions, id+".gang") }

// copiedFiles are another rank's copy of the workspace. A failed commit drops them, because
// nobody could repair the copy, and the gang waits.
type copiedFiles struct{ live.WorkspaceFiles }

func (f copiedFiles) Commit(ctx context.Context, _ supervisor.Exit) (workspace.Committed, bool) {
	c, err := f.Try(ctx)
	if err == nil || ctx.Err() != nil {
		return c, err == nil
	}
	x := f.Execution
	clearErr := x.Workspace.Clear()
	makeErr := x.Workspace.MakeTree()
	f.Log.ErrorContext(ctx, "files of a rank not kept", "execution", x.ID, "err", errors.Join(err, clearErr, makeErr))
	x.Workspace.Running.Remove(x.ID)
	return workspace.Committed{}, true
}
