package execution

import (
	"context"
	"os"
	"path/filepath"

	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox/supervisor"
)

// revisionFiles are the live.Files of a step that builds an environment.
type revisionFiles struct {
	live.WorkspaceFiles
	build *Build
}

func (f revisionFiles) Commit(ctx context.Context, exit supervisor.Exit) (workspace.Committed, bool) {
	w := f.Execution.Workspace
	if !f.build.Writes {
		w.Running.Remove(f.Execution.ID)
		return w.Unchanged(), true
	}
	if cache := f.build.Cache; cache != "" {
		_ = os.Rename(filepath.Join(w.Tree(), cache), filepath.Join(filepath.Dir(w.Tree()), cache)) // there may be none
	}
	return f.WorkspaceFiles.Commit(ctx, exit)
}
