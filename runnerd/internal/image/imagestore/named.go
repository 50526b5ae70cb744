package imagestore

import (
	"context"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// DropName deletes a name, unless it was given again after n.Given.
func (s *Store) DropName(ctx context.Context, n *skerryv1.ImageName) error {
	r, err := parseName(n.GetName())
	if err != nil || r.named == nil {
		return err
	}
	return explain(fieldImage, s.catalog.deleteIf(ctx, n.GetAgent(), r, func(img *image) bool {
		return !img.Names[r.named.String()].Given.After(n.GetGiven().AsTime())
	}))
}
