package execution

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox/supervisor"
)

// newcomerPool has a sandbox for the next new agent, and one for an agent that has its
// workspace but has not run a command yet.
const newcomerPool = 2

// newcomers prepares the sandbox of the next new agent's first command.
type newcomers struct {
	pool *supervisor.Pool
	last atomic.Pointer[time.Time] // when a first command ended
}

// prepare guesses that the next first command is like x, which has ended. It waits for a
// second new agent within poolIdle, because most runners seldom get one. An environment
// or home is that agent's own, and so is a project's user.
func (n *newcomers) prepare(ctx context.Context, spare *workspace.Spare, x *live) {
	now := time.Now()
	if last := n.last.Swap(&now); last == nil || now.Sub(*last) > poolIdle {
		return
	}
	if owner, _ := x.w.Owner(); !x.spec.Poolable() || x.launch.Environment != "" || x.launch.Attachments.PersistentHome || owner != x.w.UID {
		return
	}
	if tree, uid, err := spare.Make(ctx); err == nil { // otherwise that command builds its own
		n.pool.Prepare(ctx, tree, movedSpec(x.spec, x.w.Tree(), tree, uid))
	}
}

// movedSpec returns spec with another workspace tree and its owner.
func movedSpec(spec supervisor.Spec, from, to string, uid int) supervisor.Spec {
	parts := *spec.Parts
	parts.Files = slices.Clone(parts.Files)
	for i, f := range parts.Files {
		if f.Path == from {
			parts.Files[i].Path = to
		}
	}
	if spec.Parts = &parts; spec.Credential != nil {
		spec.Credential = &supervisor.Credential{UID: uint32(uid), GID: uint32(uid), Groups: spec.Credential.Groups}
	}
	return spec
}
