//go:build linux

package local

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/cas"
	"skerry.internal/cas/peer"
	"skerry.internal/cmd/skerry/internal/cli"
	"skerry.internal/internal/api/backupwire"
	"skerry.internal/internal/base/atomicfile"
	backupv1 "skerry.internal/proto/skerry/backup/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/peerrpc"
)

// bundleDepth is the depth of the deepest workspace, plus the levels that its bundle adds.
const bundleDepth = 4096 + 3

// maxLostOffers is how often an item is asked for again if its runner lacks what it has offered.
// An offer does not outlast the runner's daemon.
const maxLostOffers = 3

// Backup implements cli.Host. The earlier backup stays whole until the new one is.
func (Host) Backup(ctx context.Context, o cli.BackupOptions) (report cli.BackupReport, err error) {
	if err := claimBackupDir(o.Dir); err != nil {
		return report, err
	}
	d, err := openBackup(ctx, o)
	if err != nil {
		return report, err
	}
	defer func() { err = errors.Join(err, d.store.Close()) }()
	// The snapshot comes first, so that no item is older than the state.
	draft := d.path(snapshotFile + ".new")
	defer func() { _ = os.Remove(draft) }()
	if err := d.repeat(ctx, func() error { return o.Snapshot(draft) }); err != nil {
		return report, err
	}
	clusters, items, err := d.list(ctx)
	if err != nil {
		return report, err
	}
	if d.cluster != "" && !slices.Contains(clusters, d.cluster) {
		return report, fmt.Errorf("%s has a backup of cluster %s, but this is cluster %s; choose another directory", d.Dir, d.cluster, clusters[0])
	}
	report = d.each(ctx, items, func(i int) (bool, int64, error) { return d.save(ctx, &items[i]) })
	if ctx.Err() != nil {
		return report, ctx.Err()
	}
	if err := d.store.Failed(); err != nil {
		return report, err
	}
	items = slices.DeleteFunc(items, func(item *backupv1.Item) bool { return item.GetTree() == "" })
	return report, d.replace(ctx, manifest{Version: manifestVersion, Cluster: clusters[0], Time: time.Now().UTC(), Items: items}, draft)
}

// claimBackupDir gives a new directory an empty manifest. It refuses one with other files, because a backup deletes from its store.
func claimBackupDir(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	entries, err := os.ReadDir(dir)
	switch {
	case err != nil || slices.ContainsFunc(entries, func(e os.DirEntry) bool { return e.Name() == manifestFile }):
		return err
	case slices.ContainsFunc(entries, func(e os.DirEntry) bool { return e.Name() != "lost+found" }):
		return fmt.Errorf("%s is not empty, and has no %s; choose a new directory", dir, manifestFile)
	}
	return manifest{Version: manifestVersion}.write(dir)
}

// save brings an item up to date. After a failure, the item is what the earlier backup had.
func (d *backupDir) save(ctx context.Context, item **backupv1.Item) (copied bool, bytes int64, err error) {
	have := *item
	if !d.store.Sound() { // a pull without a base checks every object, and fetches the damaged ones
		have = &backupv1.Item{Kind: have.GetKind(), Id: have.GetId(), Agent: have.GetAgent()}
	}
	for lostOffers := 0; ; {
		offer, err := d.api.OfferItem(ctx, connect.NewRequest(&backupv1.OfferItemRequest{Item: have}))
		if err != nil {
			return false, bytes, err
		}
		copied = offer.Msg.GetRunner() != "" && offer.Msg.GetItem().GetTree() != have.GetTree()
		if copied {
			pulled, err := d.pull(ctx, offer.Msg, have)
			bytes += pulled
			if peer.ReasonOf(err) == peer.GrantExpired && pulled > 0 {
				continue
			}
			if peer.ReasonOf(err) == peer.NotFound && lostOffers < maxLostOffers {
				lostOffers++
				continue
			}
			if err != nil {
				return false, bytes, err
			}
		}
		*item = offer.Msg.GetItem()
		return copied, bytes, nil
	}
}

func (d *backupDir) pull(ctx context.Context, offer *backupv1.OfferItemResponse, earlier *backupv1.Item) (int64, error) {
	tree, err := cas.ParseDigest(offer.GetItem().GetTree())
	if err != nil {
		return 0, err
	}
	options := peer.PullOptions{Pin: tree.String(), Peer: offer.GetRunner(), MaxDepth: bundleDepth}
	if base, err := cas.ParseDigest(earlier.GetTree()); err == nil {
		options.Base = []cas.Digest{base}
	}
	doer, url, _ := d.Client.Connection()
	source := peerrpc.NewClient(fromRunner{doer, offer.GetRunner()}, url+backupwire.FetchPrefix, offer.GetGrant())
	res, err := peer.Pull(ctx, d.store, source, tree, options)
	return res.Bytes, err
}

// fromRunner tells the coordinator's relay which runner to ask.
type fromRunner struct {
	next   connect.HTTPClient
	runner string
}

// Do implements connect.HTTPClient.
func (f fromRunner) Do(r *http.Request) (*http.Response, error) {
	r.Header.Set(skerryv1.HeaderSource, f.runner)
	return f.next.Do(r)
}

// replace makes the new backup the directory's, and deletes what only the earlier one needed.
// A crash between the two files leaves items that are newer than the state, which a restore accepts.
func (d *backupDir) replace(ctx context.Context, m manifest, snapshot string) error {
	if err := m.write(d.Dir); err != nil {
		return err
	}
	if err := os.Rename(snapshot, d.path(snapshotFile)); err != nil {
		return err
	}
	if err := atomicfile.SyncDir(d.Dir); err != nil {
		return err
	}
	needed := map[string]bool{}
	for _, item := range m.Items {
		needed[item.GetTree()] = true
	}
	pins, err := d.store.Pinned(ctx)
	for _, pin := range pins {
		if err == nil && !needed[pin.Name] {
			err = d.store.Unpin(ctx, pin.Name)
		}
	}
	if err == nil {
		_, err = d.store.GC(ctx, cas.GCOptions{NoGrace: true})
	}
	return err
}
