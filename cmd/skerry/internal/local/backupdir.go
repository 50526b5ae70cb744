//go:build linux

package local

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/sync/errgroup"

	"skerry.internal/cas"
	"skerry.internal/cas/peer"
	"skerry.internal/cmd/skerry/internal/cli"
	"skerry.internal/internal/api/apiretry"
	"skerry.internal/internal/base/atomicfile"
	"skerry.internal/internal/base/retry"
	backupv1 "skerry.internal/proto/skerry/backup/v1"
	"skerry.internal/proto/skerry/backup/v1/backupv1connect"
)

// The files of a backup's directory.
const (
	manifestFile = "backup.json"
	snapshotFile = "cluster.snap"
	storeDir     = "store"
)

const (
	manifestVersion = 1
	concurrentItems = 4
)

// manifest is the content of manifestFile. The store has a pin for each item's tree, named by its digest.
type manifest struct {
	Version int              `json:"version"`
	Cluster string           `json:"cluster"`
	Time    time.Time        `json:"time"`
	Items   []*backupv1.Item `json:"items"`
}

func (m manifest) write(dir string) error {
	text, err := json.MarshalIndent(m, "", " ")
	if err != nil {
		return err
	}
	return atomicfile.Write(filepath.Join(dir, manifestFile), text, 0o600)
}

type itemKey struct{ kind, agent, id string }

func keyOf(item *backupv1.Item) itemKey {
	return itemKey{item.GetKind(), item.GetAgent(), item.GetId()}
}

// backupDir is a backup's directory, together with the cluster that it is copied from or to.
type backupDir struct {
	cli.BackupOptions
	api   backupv1connect.BackupServiceClient
	store *cas.Store
	// cluster and saved are from the manifest. They are empty before the first backup.
	cluster string
	saved   map[itemKey]*backupv1.Item
	// waited is set once a step has failed for all of Wait.
	waited atomic.Bool
}

func (d *backupDir) path(name string) string { return filepath.Join(d.Dir, name) }

// openBackup locks the directory until the store is closed.
func openBackup(ctx context.Context, o cli.BackupOptions) (d *backupDir, err error) {
	d = &backupDir{BackupOptions: o, api: backupv1connect.NewBackupServiceClient(o.Client.Connection()), saved: map[itemKey]*backupv1.Item{}}
	if d.store, err = cas.Open(ctx, d.path(storeDir), cas.Config{}); err != nil {
		return nil, err
	}
	if err := d.readManifest(); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", d.path(manifestFile), err), d.store.Close())
	}
	return d, nil
}

func (d *backupDir) readManifest() error {
	text, err := os.ReadFile(d.path(manifestFile))
	if err != nil {
		return err
	}
	var m manifest
	if err := json.Unmarshal(text, &m); err != nil {
		return fmt.Errorf("it is damaged (%w); use another copy of the backup, or back up to a new directory", err)
	}
	if m.Version != manifestVersion {
		return fmt.Errorf("it has version %d, but this program reads version %d; upgrade skerry", m.Version, manifestVersion)
	}
	d.cluster = m.Cluster
	for _, item := range m.Items {
		d.saved[keyOf(item)] = item
	}
	return nil
}

// list returns the cluster's id followed by those that it was restored from, and its items.
// An item that the backup has is returned in that form.
func (d *backupDir) list(ctx context.Context) (clusters []string, items []*backupv1.Item, err error) {
	err = d.repeat(ctx, func() error {
		clusters, items = nil, nil
		stream, err := d.api.ListItems(ctx, connect.NewRequest(&backupv1.ListItemsRequest{}))
		if err != nil {
			return err
		}
		defer func() { _ = stream.Close() }()
		for stream.Receive() {
			clusters = append(clusters, stream.Msg().GetClusterIds()...)
			items = append(items, stream.Msg().GetItems()...)
		}
		return stream.Err()
	})
	if connect.CodeOf(err) == connect.CodeUnimplemented {
		return nil, nil, fmt.Errorf("%w; upgrade the coordinators, or use skerry cluster snapshot", err)
	}
	for i, item := range items {
		if saved := d.saved[keyOf(item)]; saved != nil {
			items[i] = saved
		}
	}
	return clusters, items, err
}

// repeat repeats a step for d.Wait after its first temporary failure. A transfer continues where it stopped.
// Once one wait has been in vain, no step is repeated, so that a runner that is down costs only that wait.
func (d *backupDir) repeat(ctx context.Context, step func() error) error {
	temporary := func(err error) bool {
		broken, ok := errors.AsType[*peer.Error](err)
		return err != nil && !d.waited.Load() && (apiretry.Repeatable(err) || ok && broken.Retryable())
	}
	err := step()
	if !temporary(err) {
		return err
	}
	d.Waiting(err)
	err = retry.Backoff{First: 100 * time.Millisecond, Max: time.Second}.Do(ctx, d.Wait, temporary, step)
	if temporary(err) {
		d.waited.Store(true)
	}
	return err
}

// each runs a step for all items. The step returns whether it has copied the item, and how many bytes.
func (d *backupDir) each(ctx context.Context, items []*backupv1.Item, step func(i int) (copied bool, bytes int64, err error)) (report cli.BackupReport) {
	var mu sync.Mutex
	var steps errgroup.Group
	steps.SetLimit(concurrentItems)
	report.Items = len(items)
	for i, item := range items {
		steps.Go(func() error {
			err := d.repeat(ctx, func() error {
				copied, bytes, err := step(i)
				mu.Lock()
				defer mu.Unlock()
				report.Bytes += bytes
				if copied && err == nil {
					report.Copied++
				}
				return err
			})
			if err != nil {
				mu.Lock()
				defer mu.Unlock()
				report.Failures = append(report.Failures, cli.BackupFailure{Kind: item.GetKind(), ID: item.GetId(), Agent: item.GetAgent(), Error: err.Error()})
			}
			return nil
		})
	}
	_ = steps.Wait() // no step returns an error
	return report
}
