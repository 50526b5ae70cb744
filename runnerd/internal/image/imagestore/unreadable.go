package imagestore

import (
	"context"
	"errors"
	"slices"
	"strings"

	"skerry.internal/cas"
)

// parsePin returns the image that a pin of the CAS keeps. owner is empty for a registry's.
func parsePin(pin string) (id, owner string) {
	hex, owner, _ := strings.Cut(strings.TrimPrefix(pin, pinPrefix), ":")
	return "sha256:" + hex, owner
}

// readAgain indexes the unreadable images that have been repaired.
func (c *catalog) readAgain(ctx context.Context) {
	c.writing.Lock()
	defer c.writing.Unlock()
	for pin, tree := range c.unreadable {
		img, err := readImage(ctx, c.store, tree)
		if err != nil {
			continue // the runner reports it as damaged
		}
		delete(c.unreadable, pin)
		for _, other := range append(c.index(img), img) {
			_ = c.dropMovedNames(ctx, other) // the index is right, and the next start tries again
		}
	}
}

// dropUnreadable gives up the unreadable images that match.
func (c *catalog) dropUnreadable(ctx context.Context, match func(id, owner string) bool) (dropped bool, _ error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	for pin := range c.unreadable {
		if id, owner := parsePin(pin); !match(id, owner) {
			continue
		}
		if err := c.store.Unpin(ctx, pin); err != nil && !errors.Is(err, cas.ErrNotFound) {
			return dropped, err
		}
		delete(c.unreadable, pin)
		dropped = true
	}
	return dropped, nil
}

func (c *catalog) wasUnreadable(id string) bool { return slices.Contains(c.damagedAtStart, id) }

// holdsUnknownLayers reports whether an unreadable image is in use. Any unpacked layer may be one of its own.
func (c *catalog) holdsUnknownLayers() bool {
	return slices.ContainsFunc(c.damagedAtStart, func(id string) bool { return c.holds.has(id) && c.byID(id, "") == nil })
}
