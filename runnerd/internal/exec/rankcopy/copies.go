// Package rankcopy keeps the files of ranks other than 0. A rank runs in a copy of its gang's
// snapshot. The directory then serves the agent's next rank, which so gets only what has changed,
// and a pin keeps what the rank left.
package rankcopy

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"skerry.internal/cas"
	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/environments"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/workspace"
)

const (
	// Life is how long a rank's files, an idle directory and an unused environment are kept.
	Life            = 24 * time.Hour
	sweepEvery      = 10 * time.Minute
	spaceCheckEvery = 2 * time.Second
	pinPrefix       = "rank:"
	epoch           = 1
)

// Copies are all copies of one runner.
type Copies struct {
	// Workspaces manages the directories, and has ids of the kind ids.RankCopy.
	Workspaces *workspace.Manager
	Store      *cas.Store
	Engine     *execution.Engine
	Prefixes   *environments.Prefixes
	Log        *slog.Logger

	mu    sync.Mutex
	taken map[string]bool
}

// Take returns a directory with a tree's files, which must be in the store. No other caller
// gets it until release has been called and no execution is in it.
func (c *Copies) Take(ctx context.Context, agent string, tree cas.Digest) (w *workspace.Workspace, release func(), err error) {
	own := slices.DeleteFunc(c.Workspaces.All(), func(w *workspace.Workspace) bool { return w.Agent != agent || w.Writable() != nil })
	slices.SortFunc(own, func(a, b *workspace.Workspace) int { return used(b).Compare(used(a)) })
	id := c.Engine.NewID(ids.RankCopy)
	if i := slices.IndexFunc(own, func(w *workspace.Workspace) bool { return c.take(w.ID) }); i >= 0 {
		id = own[i].ID
	} else {
		c.take(id)
	}
	if w, err = c.Workspaces.Get(ctx, id, agent, epoch); err == nil {
		err = fill(ctx, w, tree)
	}
	if err != nil {
		if ctx.Err() == nil { // it may take the space that is missing
			err = errors.Join(err, c.Workspaces.Remove(ctx, id))
		}
		c.release(id)
		return nil, nil, err
	}
	return w, func() { c.release(id) }, nil
}

func fill(ctx context.Context, w *workspace.Workspace, tree cas.Digest) error {
	if err := w.Admit(ctx); err != nil {
		return err
	}
	if err := w.Fill(ctx, tree); err != nil {
		return err
	}
	_, err := w.Commit(context.WithoutCancel(ctx), "restore:"+tree.String())
	return errors.Join(err, os.Chtimes(filepath.Dir(w.Tree()), time.Now(), time.Now()))
}

// used is when a rank last got the directory. It is the zero time if that is missing.
func used(w *workspace.Workspace) (t time.Time) {
	if info, err := os.Stat(filepath.Dir(w.Tree())); err == nil {
		t = info.ModTime()
	}
	return t
}

func (c *Copies) take(id string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.taken[id] || c.Engine.Uses(id) {
		return false
	}
	if c.taken == nil {
		c.taken = map[string]bool{}
	}
	c.taken[id] = true
	return true
}

func (c *Copies) release(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.taken, id)
}

func pinName(agent, execution string) string { return pinPrefix + agent + ":" + execution }

// Keep pins the files that a finished rank left, and returns their branch and its expiry.
func (c *Copies) Keep(ctx context.Context, r *skerryv1.Execution) (branch string, expires time.Time, err error) {
	id, invalid := ids.Parse(ids.Execution, r.GetId())
	tree, err := cas.ParseDigest(r.GetSnapshot().GetDigest())
	if err = errors.Join(invalid, err); err == nil {
		err = c.Store.Pin(ctx, pinName(r.GetAgent(), r.GetId()), tree)
	}
	return id.As(ids.Branch).String(), expiry(r), err
}

func expiry(r *skerryv1.Execution) time.Time { return r.GetTimes().GetCommitted().AsTime().Add(Life) }

// View opens the files of an agent's rank.
func (c *Copies) View(ctx context.Context, agent string, branch ids.ID) (*workspace.View, error) {
	tree, err := c.Store.PinnedTree(ctx, pinName(agent, branch.As(ids.Execution).String()))
	if errors.Is(err, cas.ErrNotFound) {
		e := problem.Missing("workspace.branch", "no such branch; the files of a rank expire %d hours after its end", int(Life.Hours()))
		e.Remedy = "use a branch from the ranks of one of your recent executions"
		return nil, e
	}
	return c.Workspaces.TreeView(tree), err
}

// Run removes what has expired, until ctx ends.
func (c *Copies) Run(ctx context.Context) {
	for {
		now := time.Now()
		if err := c.Drop(ctx, func(_ string, used time.Time) bool { return now.Sub(used) > Life }); err != nil && ctx.Err() == nil {
			c.Log.Error("files of ranks not removed", "err", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(sweepEvery):
		}
	}
}

// FreeSpace removes idle directories whenever low is true, until ctx ends.
func (c *Copies) FreeSpace(ctx context.Context, low func(context.Context) bool) {
	for pause.For(ctx, spaceCheckEvery) {
		if len(c.Workspaces.All()) == 0 || !low(ctx) {
			continue
		}
		for _, w := range c.Workspaces.All() {
			if err := c.dropIfIdle(ctx, w); err != nil && ctx.Err() == nil {
				c.Log.Error("directory of a rank not removed", "err", err)
			}
		}
	}
}

// dropIfIdle first pins the files of the directory's last rank, because Keep may not have been called yet.
func (c *Copies) dropIfIdle(ctx context.Context, w *workspace.Workspace) error {
	if !c.take(w.ID) {
		return nil
	}
	defer c.release(w.ID)
	head := w.Head()
	if rank, ran := strings.CutPrefix(head.Source, "execution:"); ran {
		_, err := c.Store.PinnedTree(ctx, pinName(w.Agent, rank))
		if errors.Is(err, cas.ErrNotFound) {
			err = c.Store.Pin(ctx, pinName(w.Agent, rank), head.Tree)
		}
		if err != nil {
			return err
		}
	}
	return c.Workspaces.Remove(ctx, w.ID)
}

// Drop removes the idle directories, pins and environments that match, and directories that cannot be committed.
func (c *Copies) Drop(ctx context.Context, match func(agent string, used time.Time) bool) error {
	pins, err := c.Store.Pinned(ctx)
	for _, pin := range pins {
		if rest, ok := strings.CutPrefix(pin.Name, pinPrefix); ok {
			err = errors.Join(err, c.dropPin(ctx, rest, match))
		}
	}
	for _, w := range c.Workspaces.All() {
		if (match(w.Agent, used(w)) || w.Writable() != nil) && c.take(w.ID) {
			err = errors.Join(err, c.Workspaces.Remove(ctx, w.ID))
			c.release(w.ID)
		}
	}
	return errors.Join(err, c.Prefixes.DropBorrowed(match))
}

func (c *Copies) dropPin(ctx context.Context, name string, match func(agent string, used time.Time) bool) error {
	agent, id, _ := strings.Cut(name, ":")
	r, err := c.Engine.Queries.Get(ctx, agent, id)
	if err != nil && problem.Of(err).GetReason() != problem.NotFound {
		return fmt.Errorf("rank %s: %w", id, err)
	}
	if !match(agent, expiry(r).Add(-Life)) {
		return nil
	}
	return c.Store.Unpin(ctx, pinPrefix+name)
}
