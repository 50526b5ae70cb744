package workspace

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"

	"skerry.internal/cas"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Running is the set of executions that have started in a workspace and whose
// results are not committed yet.
type Running struct {
	mu  sync.Mutex
	ids []string
}

// Add must be called before the execution can write.
func (r *Running) Add(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if at, found := slices.BinarySearch(r.ids, id); !found {
		r.ids = slices.Insert(r.ids, at, id)
	}
}

// Remove is called after the execution's last commit.
func (r *Running) Remove(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ids = slices.DeleteFunc(r.ids, func(have string) bool { return have == id })
}

// IDs returns the executions, oldest first.
func (r *Running) IDs() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.ids)
}

// besides returns the executions that may still write during a commit of source.
func (r *Running) besides(source string) []string {
	return slices.DeleteFunc(r.IDs(), func(id string) bool { return source == "execution:"+id })
}

// A commit's source is KIND[+EXECUTION...]:DETAIL. It lists the other executions
// that were running, so provenance moves and replicates with the history.
const (
	maxSource      = 4096 // the store's limit
	maxOverlapping = 100
	// moreOverlapping ends a list that was cut.
	moreOverlapping = "..."
)

func formatSource(source string, running []string) string {
	kind, detail, _ := strings.Cut(source, ":")
	others := slices.DeleteFunc(running, func(id string) bool { return source == "execution:"+id || source == "checkpoint:"+id })
	if len(others) == 0 {
		return source
	}
	if len(others) > maxOverlapping {
		others = append(others[:maxOverlapping], moreOverlapping)
	}
	source = kind + "+" + strings.Join(others, "+") + ":" + detail
	return source[:min(len(source), maxSource)]
}

func parseSource(source string) (kind, detail string, overlapping []string) {
	head, detail, _ := strings.Cut(source, ":")
	parts := strings.Split(head, "+")
	return parts[0], detail, parts[1:]
}

// Authors returns the executions whose files a revision may include.
func Authors(r *skerryv1.Revision) []string {
	if kind := r.GetSourceKind(); (kind == "execution" || kind == "checkpoint") && r.GetSource() != "" {
		return append([]string{r.GetSource()}, r.GetOverlapping()...)
	}
	return r.GetOverlapping()
}

// Span is what happened in a workspace while an execution ran.
type Span struct {
	// Changes is nil if the execution's last commit has them all.
	Changes     *skerryv1.Changes
	Overlapping []string
	Checkpoint  *skerryv1.Snapshot
}

// SpanOf covers the latest commits that name the execution. The caller has just
// committed its end and holds the lock.
func (h *history) SpanOf(ctx context.Context, id string) (span Span, err error) {
	var oldest cas.Commit
	others := map[string]bool{}
	for c, err := range h.commits(ctx) {
		if err != nil {
			return span, err
		}
		r := RevisionOf(c)
		authors := Authors(r)
		if !slices.Contains(authors, id) && !slices.Contains(authors, moreOverlapping) {
			break
		}
		if span.Checkpoint == nil && r.SourceKind == "checkpoint" && r.Source == id {
			span.Checkpoint = r.Snapshot
		}
		for _, other := range authors {
			if other != id && other != moreOverlapping && len(others) < maxOverlapping {
				others[other] = true
			}
		}
		oldest = c
	}
	span.Overlapping = slices.Sorted(maps.Keys(others))
	head := h.head()
	if oldest.Seq == 0 || oldest.Digest == head.Commit {
		return span, nil
	}
	changes, err := Changes(ctx, h.store, oldest.ParentTree, head.Tree, h.maxChanged)
	if errors.Is(err, cas.ErrNotFound) { // the beginning has expired
		changes, err = Changes(ctx, h.store, oldest.Tree, head.Tree, h.maxChanged)
		changes.Truncated = true
	}
	if err == nil {
		span.Changes = changes
	}
	return span, err
}
