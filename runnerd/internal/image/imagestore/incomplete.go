package imagestore

import (
	"cmp"
	"context"

	"github.com/opencontainers/go-digest"

	"skerry.internal/cas"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// indexName is that of the index in an incomplete image's tree, which has no layers.
const indexName = "index"

// loanRecord is the part of a record that only an incomplete image has.
type loanRecord struct {
	// Layers has their names in the tree of the complete image.
	Layers []string `json:"layers"`
	// Lenders and Reference are as in skerryv1.ImageLoan.
	Lenders   []string `json:"lenders"`
	Reference string   `json:"reference,omitempty"`

	index cas.Entry
}

// absent is true for a layer of an incomplete image.
func (b blob) absent() bool { return b.entry.Digest.IsZero() }

// addLayers adds the absent blobs.
func (r *loanRecord) addLayers(blobs map[digest.Digest]blob) error {
	for _, name := range r.Layers {
		b, err := blobOf(cas.Entry{Type: cas.TypeDir, Name: name})
		if err != nil {
			return err
		}
		blobs[b.digest] = b
	}
	return nil
}

// copyOf returns some owner's complete or incomplete copy of an image, or nil.
func (c *catalog) copyOf(id string, complete bool) *image {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, img := range c.images[id] {
		if complete == (img.Loan == nil) {
			return img
		}
	}
	return nil
}

// complete gives the layers of whole to all incomplete copies of that image. Their names stay.
func (c *catalog) complete(ctx context.Context, whole *image) error {
	c.writing.Lock()
	defer c.writing.Unlock()
	return c.shareLayers(ctx, whole)
}

// shareLayers is complete under writing. It does nothing for nil.
func (c *catalog) shareLayers(ctx context.Context, whole *image) error {
	for whole != nil {
		img := c.copyOf(whole.id, false)
		if img == nil {
			break
		}
		next := img.edited()
		next.blobs, next.Loan = whole.blobs, nil
		if err := c.write(ctx, next); err != nil {
			return err
		}
	}
	return nil
}

// reportLoan sets what the coordinator learns of an incomplete image. nil forgets it.
func (c *catalog) reportLoan(id string, report *skerryv1.ImageLoan) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.loans[id] = report
	if report == nil {
		delete(c.loans, id)
	}
	for _, img := range c.images[id] {
		c.feed.Changed(img.key())
	}
}

// loanOf needs mu. It returns nil for a complete image.
func (c *catalog) loanOf(img *image) *skerryv1.ImageLoan {
	if img.Loan == nil {
		return nil
	}
	return cmp.Or(c.loans[img.id], &skerryv1.ImageLoan{Active: true, Lenders: img.Loan.Lenders, Reference: img.Loan.Reference})
}
