package environments

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"skerry.internal/cas"
	"skerry.internal/envmgr"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/transfer"
)

// Fetch implements envmgr.Fetcher with the transfers between runners.
type Fetch struct{ Transfers *transfer.Manager }

// leaseOf names what keeps a shipped tree until its revision does.
func leaseOf(revision string) string { return "environment/" + revision }

// Fetch implements envmgr.Fetcher.
func (f Fetch) Fetch(ctx context.Context, rev envmgr.Revision) (int64, string, error) {
	ship := rev.Change.Ship
	tree, err := cas.ParseDigest(ship.Tree)
	if err != nil {
		return 0, "", fmt.Errorf("shipped tree: %w", err)
	}
	source := &skerryv1.PullSource{}
	if err := proto.Unmarshal(ship.Source, source); err != nil {
		return 0, "", fmt.Errorf("shipped tree: %w", err)
	}
	route, n, err := f.Transfers.PullLeased(ctx, leaseOf(rev.ID), tree, source)
	if err != nil && ctx.Err() == nil {
		return 0, "", envmgr.Refuse(envmgr.StepFailed, "", "ship it again: data that has arrived is reused", "the environment's files could not be read from runner %s: %v", source.GetRunner(), err)
	}
	return n, route, err
}

// letGo ends the lease of a revision, if it has one.
func letGo(ctx context.Context, store *cas.Store, revision string) error {
	if err := store.EndLease(ctx, leaseOf(revision)); err != nil && !errors.Is(err, cas.ErrNotFound) {
		return err
	}
	return nil
}
