package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"

	"connectrpc.com/connect"

	"skerry.internal/internal/base/dirlock"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/internal/cluster/owner"
	"skerry.internal/runnerd/internal/host"
	"skerry.internal/runnerd/internal/image/imagestore"
	"skerry.internal/runnerd/journal"
)

const (
	metaNumber  = "runner_number"
	metaCluster = "cluster_id"
)

// Claim ties the data directory to one daemon, and to one runner of one cluster.
type Claim struct {
	Owner owner.Owner
	// Suspect is set while the data may be older than the coordinator's records; see rpc.Config.
	Suspect atomic.Bool

	journal *journal.Journal
	engine  *execution.Engine
}

// Take makes this daemon the owner of the data directory. It must run before
// recovery, which would otherwise act on the executions of a copy's original.
func (c *Claim) Take(ctx context.Context, r host.Runner, j *journal.Journal, engine *execution.Engine, stored *imagestore.Store) error {
	c.journal, c.engine = j, engine
	if err := c.recordOwner(ctx, r, stored); err != nil {
		return err
	}
	return c.restoreNumber(ctx)
}

func (c *Claim) recordOwner(ctx context.Context, r host.Runner, stored *imagestore.Store) (err error) {
	if c.Owner, err = owner.Self(r.DataDir); err != nil {
		return err
	}
	c.Owner.Portable = r.StorageOnly && dirlock.Shared(r.DataDir)
	copied, err := c.Owner.Check(ctx, c.journal)
	if err != nil {
		return err
	}
	if err := stored.DiscardStripped(copied); err != nil {
		return err
	}
	if copied {
		c.Suspect.Store(true)
		r.Log.Warn("data_dir is a copy or was restored from a backup; its unfinished executions become unknown")
		if err := c.engine.Disown(ctx); err != nil {
			return err
		}
	}
	if err := c.Owner.Record(ctx, c.journal); copied || !errors.Is(err, journal.ErrFull) {
		return err
	}
	return nil // the daemon must start on a full disk, to free space
}

func (c *Claim) restoreNumber(ctx context.Context) error {
	text, err := c.journal.Meta(ctx, metaNumber)
	if err != nil {
		return err
	}
	if text == "" {
		c.Suspect.Store(true)
		return nil
	}
	number, err := strconv.ParseUint(text, 10, 32)
	if err != nil || number > ids.MaxRunner {
		return fmt.Errorf("journal has runner number %q", text)
	}
	c.engine.SetNumber(uint32(number))
	return nil
}

// Attach is called by the coordinator before any other call of a link. A runner
// belongs to one cluster for ever, or to one that goes on with the state of a
// former one: its ids carry the number that it got there.
func (c *Claim) Attach(ctx context.Context, cluster string, number uint32, former ...string) error {
	if number == 0 || number > ids.MaxRunner {
		return problem.Invalid("runnerNumber", "send a number from 1 to 16777215", "%d is out of range", number)
	}
	ownCluster, err := c.journal.Meta(ctx, metaCluster)
	if err != nil {
		return err
	}
	ownNumber, err := c.journal.Meta(ctx, metaNumber)
	if err != nil {
		return err
	}
	offered := strconv.FormatUint(uint64(number), 10)
	switch {
	case ownCluster != "" && ownCluster != cluster && !slices.Contains(former, ownCluster):
		return problem.New(connect.CodeFailedPrecondition, problem.InvalidArgument,
			"keep data_dir, and connect the runner to its own cluster or restore that cluster's snapshot into this one (docs/operate/cluster.md#another-cluster)",
			"this runner's data_dir belongs to cluster %s, but the coordinator to cluster %s", ownCluster, cluster)
	case ownNumber != "" && ownNumber != offered:
		return problem.New(connect.CodeFailedPrecondition, problem.InvalidArgument, "keep this data_dir for its files, and give the runner a new one",
			"this runner's %s is %s, not %s", metaNumber, ownNumber, offered)
	case ownCluster != cluster || ownNumber != offered:
		if err := c.journal.SetMeta(ctx, map[string]string{metaNumber: offered, metaCluster: cluster}); err != nil {
			return err
		}
	}
	c.engine.SetNumber(number)
	return nil
}
