// Package disk opens the data directory, with its store and journal. The packages below it
// share its space among agents, and defend it against damage and scratch cleaners.
package disk

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"

	"skerry.internal/cas"
	"skerry.internal/cas/reapi"
	"skerry.internal/internal/base/dirlock"
	"skerry.internal/internal/base/trustdir"
	"skerry.internal/runnerd/environments"
	"skerry.internal/runnerd/internal/disk/damage"
	"skerry.internal/runnerd/internal/disk/diskuse"
	"skerry.internal/runnerd/internal/host"
	"skerry.internal/runnerd/internal/host/health"
	"skerry.internal/runnerd/internal/image/imagestore"
	"skerry.internal/runnerd/journal"
	"skerry.internal/runnerd/upkeep"
	"skerry.internal/runnerd/workspace"
)

// Group has the contents of the data directory that all other groups use.
type Group struct {
	Store   *cas.Store
	Journal *journal.Journal
	Keeper  *upkeep.Keeper
	Health  *health.Disk
	// Guard admits new work.
	Guard  *diskuse.Guard
	Damage *damage.Monitor
	// Overflow removes what a command has written beyond the runner's budget.
	Overflow *diskuse.Overflow

	runner    host.Runner
	lock      *dirlock.Lock
	cache     *reapi.Server // nil if it is not served
	tasks     sync.WaitGroup
	stopTasks func()
}

// Lock creates and takes the data directory. It precedes the opening of every group.
func (g *Group) Lock(r host.Runner) (err error) {
	g.runner = r
	if err := os.MkdirAll(r.DataDir, 0o711); err != nil {
		return err
	}
	g.lock, err = dirlock.Acquire(r.DataDir)
	if _, held := errors.AsType[*dirlock.HeldError](err); held {
		return fmt.Errorf("%w: %w", cas.ErrLocked, err)
	}
	if err == nil && r.StorageOnly { // supervisors need real locks
		err = g.lock.ReplaceFileLocks()
	}
	if err != nil {
		return err
	}
	if err := trustdir.Check(r.DataDir); err != nil { // no refusal, because container volumes are often writable by a group
		r.Log.Warn("other users can change data_dir", "err", err)
	}
	return nil
}

// Open opens the store and the journal.
func (g *Group) Open(ctx context.Context, tracking cas.Tracking, limits upkeep.Config, overflow *diskuse.Overflow) (err error) {
	r := g.runner
	g.Overflow = overflow
	overflow.Budget.Count()
	// The store's lock comes first: two daemons on one directory do no harm.
	if g.Store, err = cas.Open(ctx, r.Path("cas"), cas.Config{Logger: r.Log, Tracking: tracking, Statfs: overflow.Budget.Statfs}); err != nil {
		return fmt.Errorf("open store: %w", err)
	}
	var options string
	if r.StorageOnly { // the doctor reads the journal of a runner with devices
		options = g.lock.SQLiteOptions()
	}
	if g.Journal, err = journal.OpenWith(ctx, r.DataDir, options); err != nil {
		return err
	}
	registerStore(r.Metrics, g.Store)
	g.Keeper = upkeep.New(g.Store, g.Journal, r.DataDir, limits, r.Log, r.Metrics)
	g.Health = g.newHealth(ctx)
	g.Guard = diskuse.NewGuard(g.Keeper, r.Log)
	g.Guard.Disk = g.Health
	return nil
}

// WatchDamage starts to report and repair damage in the store.
func (g *Group) WatchDamage(workspaces *workspace.Manager, prefixes *environments.Prefixes, stored *imagestore.Store) {
	owners := damage.Owners{Journal: g.Journal, Workspaces: workspaces, Prefixes: prefixes, Images: stored}
	g.Damage = damage.Start(g.Store, owners, g.runner.Log, g.runner.Metrics)
}

// ServeCache starts the remote cache, if it has an address.
func (g *Group) ServeCache(ctx context.Context, c reapi.ServerConfig) (err error) {
	if c.Listen == "" {
		return nil
	}
	c.Admit = g.Keeper.Admit
	log := g.runner.Log
	if g.cache, err = reapi.Listen(ctx, g.Store, c, log); err != nil {
		return fmt.Errorf("reapi: %w", err)
	}
	log.Info("remote cache served", "address", g.cache.Addr())
	go func() {
		if err := g.cache.Serve(); err != nil {
			log.Error("remote cache ended", "err", err)
		}
	}()
	return nil
}

// ReloadCertificate reads the remote cache's certificate again. It changes nothing if it fails.
func (g *Group) ReloadCertificate() error {
	if g.cache == nil {
		return nil
	}
	if err := g.cache.ReloadCertificate(); err != nil {
		return fmt.Errorf("reapi: %w", err)
	}
	return nil
}

// Close releases the data directory. It follows the closing of every other group.
func (g *Group) Close() error {
	var errs []error
	if g.cache != nil {
		errs = append(errs, g.cache.Close())
	}
	if g.Damage != nil {
		g.Damage.Close()
	}
	if g.Keeper != nil {
		g.Keeper.Close()
	}
	if g.Journal != nil {
		errs = append(errs, g.Journal.Close())
	}
	if g.Store != nil {
		errs = append(errs, g.Store.Close())
	}
	return errors.Join(append(errs, g.lock.Close())...)
}
