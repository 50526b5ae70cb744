package workspace

import (
	"context"
	"errors"
	"strings"

	"skerry.internal/cas"
	"skerry.internal/proto/problem"
	"skerry.internal/runnerd/journal"
)

// keepKey is the key of the runner's configuration that decides when snapshots expire.
const keepKey = "store.keep_snapshots"

// retentionRule follows every message about a snapshot that has expired, or may have.
const retentionRule = "the runner's " + keepKey + " decides how many a workspace keeps (fewer when its disk is low, or after a prune)"

// Expired reports that a snapshot which did exist is no longer kept. what names it.
func Expired(field, what string) *problem.Error {
	e := problem.Missing(field, "%s has expired: %s", what, retentionRule)
	e.Limit, e.Remedy = keepKey, "use a digest that History shows"
	return e
}

// IsExpired reports whether err came from Expired.
func IsExpired(err error) bool {
	e, ok := errors.AsType[*problem.Error](err)
	return ok && e.Reason == problem.NotFound && e.Limit == keepKey
}

// absent explains why no retained commit has a snapshot whose digest begins with hex.
// oldest is the first of these commits. The snapshot has expired only if a record shows that it existed.
func (h *history) absent(ctx context.Context, hex string, oldest cas.Commit) error {
	name := "snapshot sha256:" + hex
	missing := problem.Missing("snapshot", "no %s in this workspace's history", name)
	if oldest.Parent.IsZero() { // the history is complete
		return missing
	}
	if strings.HasPrefix(oldest.ParentTree.Hex(), hex) {
		return Expired("snapshot", name)
	}
	recorded, err := journal.LeftSnapshot(ctx, h.journal, h.agent, h.id, "sha256:"+hex, oldest.Seq)
	if err != nil {
		return err
	}
	if recorded {
		return Expired("snapshot", name)
	}
	missing.Message += "; if it was one of the older ones, it has expired: " + retentionRule
	missing.Remedy = "use a digest that History shows"
	return missing
}
