package workspace

import (
	"context"
	"strings"

	"skerry.internal/cas"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Changes lists what differs from a to b: at most `most` paths in each list,
// with exact counts. A zero digest is the empty tree. Ignored paths come last.
func Changes(ctx context.Context, store *cas.Store, a, b cas.Digest, most int) (*skerryv1.Changes, error) {
	return changes(ctx, store, a, b, most, func(string) {})
}

// changes also tells each path.
func changes(ctx context.Context, store *cas.Store, a, b cas.Digest, most int, each func(path string)) (*skerryv1.Changes, error) {
	c := &skerryv1.Changes{}
	r := &reader{store: store}
	before, after := &ignorer{source: snapshotSource{r, a}}, &ignorer{source: snapshotSource{r, b}}
	ignored := map[*[]string][]string{}
	err := store.Diff(ctx, a, b, func(d cas.Change) error {
		each(d.Path)
		list, count, rules := &c.Modified, &c.ModifiedCount, after
		switch d.Kind {
		case cas.Created:
			list, count = &c.Created, &c.CreatedCount
		case cas.Deleted:
			list, count, rules = &c.Deleted, &c.DeletedCount, before
		case cas.Modified:
		}
		*count++
		c.Truncated = c.Truncated || int(*count) > most
		switch {
		case len(*list) >= most:
		case !rules.ignoredPath(ctx, d.Path):
			*list = append(*list, Display(d.Path))
		case len(ignored[list]) < most:
			ignored[list] = append(ignored[list], Display(d.Path))
		}
		return nil
	})
	for list, rest := range ignored {
		*list = append(*list, rest[:min(len(rest), most-len(*list))]...)
	}
	return c, err
}

// Display makes a raw path showable: bytes that are no UTF-8 become U+FFFD.
func Display(p string) string { return strings.ToValidUTF8(p, "\uFFFD") }
