package workspace

import (
	"context"
	"slices"
	"strings"

	"skerry.internal/cas"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Changes lists what differs from a to b: at most `most` paths in each list,
// with exact counts. A zero digest is the empty tree. Ignored paths come after the
// others, and those in bulk directories last.
func Changes(ctx context.Context, store *cas.Store, a, b cas.Digest, most int) (*skerryv1.Changes, error) {
	return changes(ctx, store, a, b, most, func(string) {})
}

// changes also tells each path.
func changes(ctx context.Context, store *cas.Store, a, b cas.Digest, most int, each func(path string)) (*skerryv1.Changes, error) {
	r := &reader{store: store}
	before, after := &ignorer{source: snapshotSource{r, a}}, &ignorer{source: snapshotSource{r, b}}
	lists := [3]changeList{{rules: after, most: most}, {rules: after, most: most}, {rules: before, most: most}}
	short := newOutline()
	err := store.Diff(ctx, a, b, func(d cas.Change) error {
		each(d.Path)
		short.add(d.Path, d.Kind)
		lists[kindIndex(d.Kind)].add(ctx, d.Path)
		return nil
	})
	bulk, first := short.finish()
	return &skerryv1.Changes{
		Created: lists[0].paths(ctx, first[0]), Modified: lists[1].paths(ctx, first[1]), Deleted: lists[2].paths(ctx, first[2]),
		CreatedCount: lists[0].count, ModifiedCount: lists[1].count, DeletedCount: lists[2].count,
		Truncated: int(max(lists[0].count, lists[1].count, lists[2].count)) > most, Bulk: bulk,
	}, err
}

// changeList keeps the first paths of one kind of change.
type changeList struct {
	rules         *ignorer
	most          int
	count         uint32
	kept, ignored []string
}

func (l *changeList) add(ctx context.Context, p string) {
	l.count++
	switch {
	case len(l.kept) >= l.most:
	case !l.rules.ignoredPath(ctx, p):
		l.kept = append(l.kept, p)
	case len(l.ignored) < l.most:
		l.ignored = append(l.ignored, p)
	}
}

// paths returns the list, starting with first if that is only a part of it.
func (l *changeList) paths(ctx context.Context, first []string) []string {
	all := slices.Concat(l.kept, l.ignored)
	if len(first) < int(l.count) {
		start := changeList{rules: l.rules, most: l.most}
		for _, p := range first {
			start.add(ctx, p)
		}
		all = slices.Concat(start.kept, start.ignored, slices.DeleteFunc(all, func(p string) bool { return slices.Contains(first, p) }))
	}
	all = all[:min(len(all), l.most)]
	for i, p := range all {
		all[i] = Display(p)
	}
	return all
}

// Display makes a raw path showable: bytes that are no UTF-8 become U+FFFD.
func Display(p string) string { return strings.ToValidUTF8(p, "\uFFFD") }
