package imagestore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/opencontainers/go-digest"

	"skerry.internal/cas"
	"skerry.internal/internal/format/decodelimit"
	"skerry.internal/internal/linux/layer"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/image/layertree"
	"skerry.internal/runnerd/internal/image/loan"
)

// Borrow implements BorrowImage.
func (b *Borrower) Borrow(ctx context.Context, req *skerryv1.BorrowImageRequest) (declined string, _ error) {
	s := b.store
	if b.mounts.borrowsFrom() == 0 {
		return "the runner does not load images on demand", nil
	}
	l, release, err := b.open(req.GetId())
	if err != nil {
		return "", err
	}
	defer release()
	l.Lenders.Set(req.GetLenders())
	probed := make(chan error, 1)
	go func() { probed <- b.mounts.check(ctx) }()
	mountProblem := sync.OnceValue(func() error { return <-probed })
	err = s.working(ctx, req.GetAgent(), func(j *job) error { return j.borrow(ctx, l, req, mountProblem) })
	if mountProblem() != nil || errors.Is(err, layer.ErrNeedsUnpacking) {
		s.log.InfoContext(ctx, "an image is copied whole, not loaded on demand", "image", req.GetId(), "why", err)
		return "the runner's log has the reason", nil
	}
	if err != nil {
		s.log.WarnContext(ctx, "an image's metadata was not copied", "image", req.GetId(), "err", err)
	}
	l.Pacer.NoteRead() // a start follows
	return "", explain(fieldImage, err)
}

func (j *job) borrow(ctx context.Context, l *borrowed, req *skerryv1.BorrowImageRequest, mountProblem func() error) error {
	var img *image
	var index []byte
	err := l.Lenders.AnySlow(ctx, func(from *loan.Lender) (err error) {
		img, index, err = j.readLent(ctx, l, from, req)
		return err
	})
	if err != nil {
		return err
	}
	if err := mountProblem(); err != nil {
		return err
	}
	img.Loan.Lenders = l.Lenders.Names()
	if img.Agent == "" && len(img.Names) > 0 {
		img.Loan.Reference = img.origin(ref{id: img.id}).text
	}
	if img.Loan.index, err = j.store.cas.PutFile(ctx, bytes.NewReader(index)); err != nil {
		return err
	}
	j.store.holds.add(j.holder, img.id)
	if img, err = j.store.catalog.addCopy(ctx, img); err != nil || img.Loan == nil {
		return err
	}
	j.store.Borrower.mounts.forgetOutcome(img.id)
	j.store.log.InfoContext(ctx, "image loads on demand", "image", img.id, "lenders", img.Loan.Lenders)
	l.ChargeTo(decodelimit.Caller(ctx))
	l.setIndex(index)
	l.background(func() { l.Prefetch(req.GetPrefetch()) })
	_, err = j.store.Borrower.mounts.indexTree(ctx, img.id, func() ([]byte, error) { return index, nil })
	return err
}

// readLent stores an image's documents, and builds its index.
func (j *job) readLent(ctx context.Context, l *borrowed, from *loan.Lender, req *skerryv1.BorrowImageRequest) (*image, []byte, error) {
	img, trees, err := readLentDocuments(ctx, j.store.cas, from)
	switch {
	case err != nil:
		return nil, nil, err
	case img.id != req.GetId() || img.Agent != req.GetAgent():
		return nil, nil, errOtherImage
	case Variant{Store: j.store}.checkRuns(img) != nil, img.fixed.GetHostSystem():
		return nil, nil, fmt.Errorf("%w: it is no root file system for this host", layer.ErrNeedsUnpacking)
	}
	var stack []cas.Digest
	for _, d := range img.layers {
		stack = append(stack, trees[img.blobs[d].entry.Name])
	}
	index, sizes, err := l.buildIndex(ctx, from, img, stack)
	var total int64
	for _, size := range sizes {
		total += size.Bytes
		if size.Inodes > j.limits.MaxEntries || total > j.limits.MaxBytes {
			return nil, nil, j.layerTooLarge()
		}
	}
	return img, index, err
}

// readLentDocuments is readImage for a lender's tree. It also returns the layers' trees, by their names.
func readLentDocuments(ctx context.Context, store *cas.Store, from *loan.Lender) (*image, map[string]cas.Digest, error) {
	tree, err := cas.ParseDigest(from.Offer().GetTree())
	if err != nil {
		return nil, nil, err
	}
	refs, err := layertree.Objects(from.Objects).References(ctx, cas.Ref{Kind: cas.KindDirectory, Digest: tree, Size: -1})
	if err != nil {
		return nil, nil, err
	}
	trees := map[string]cas.Digest{}
	var files []cas.Ref
	for _, r := range refs {
		if r.Kind == cas.KindDirectory {
			trees[r.Name] = r.Digest
		} else {
			files = append(files, r)
		}
	}
	// These are the manifest, the configuration and last the record.
	if len(files) != 3 || slices.ContainsFunc(files, func(r cas.Ref) bool { return r.Kind != cas.KindBlob }) {
		return nil, nil, fmt.Errorf("%w: a layer is stored as an archive, or a document is very large", layer.ErrNeedsUnpacking)
	}
	documents, err := from.Objects(ctx, files)
	if err != nil {
		return nil, nil, err
	}
	var r record
	if err := decode(documents[2], "record", &r); err != nil {
		return nil, nil, err
	}
	r.Loan = &loanRecord{Layers: slices.Sorted(maps.Keys(trees))}
	blobs := map[digest.Digest]blob{}
	if err := putDocuments(ctx, store, blobs, documents[:2]...); err != nil {
		return nil, nil, err
	}
	img, err := assemble(ctx, store, blobs, r)
	return img, trees, err
}
