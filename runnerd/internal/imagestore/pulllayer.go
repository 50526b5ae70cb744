package imagestore

import (
	"context"
	"errors"
	"io"
	"strings"
	"syscall"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"skerry.internal/cas"
	"skerry.internal/internal/layer"
	"skerry.internal/proto/problem"
)

// pullLayer stores and unpacks a layer. Pulls that share it take turns, and each continues
// where the last one ended.
func (j *job) pullLayer(ctx context.Context, repo *repository, d ocispec.Descriptor) (cas.Entry, error) {
	s := j.store
	s.holds.add(j.holder, string(d.Digest))
	sp, err := s.spools.acquire(ctx, spoolKey{d.Digest, d.Size})
	if err != nil {
		return cas.Entry{}, err
	}
	defer s.spools.release(sp)
	if blob, ok := j.publicBlob(ctx, d.Digest, sp); ok {
		if s.cfg.StoreOnly {
			return blob, nil
		}
		if _, err := j.unpackStored(ctx, blob); !errors.Is(err, cas.ErrCorrupt) {
			return blob, err
		}
	}
	resumed := sp.bytes.Load() > 0
	blob, err := j.fetchLayer(ctx, repo, d, sp)
	if resumed && isBadContent(err) {
		// A power failure or another registry may have left wrong bytes. They do not count toward the limits.
		return s.newJob(j.agent, j.holder).fetchLayer(ctx, repo, d, sp)
	}
	return blob, err
}

// fetchLayer reads a layer from its spool, and the rest from the registry.
func (j *job) fetchLayer(ctx context.Context, repo *repository, d ocispec.Descriptor, sp *spool) (cas.Entry, error) {
	file, err := sp.open()
	if err != nil {
		return cas.Entry{}, err
	}
	defer file.Close()
	offset := sp.bytes.Load()
	rest, done := repo.download(ctx, d, offset)
	defer done()
	spooled := readerFunc(func(p []byte) (int, error) {
		n, err := io.TeeReader(rest, file).Read(p)
		sp.bytes.Add(int64(n))
		j.store.metrics.bytes.Add(float64(n))
		return n, err
	})
	blob, err := j.storeLayer(ctx, io.MultiReader(io.NewSectionReader(file, 0, offset), spooled), d.Digest)
	if err == nil {
		sp.blob = blob
	} else if isBadContent(err) {
		sp.discard()
	}
	return blob, err
}

func (j *job) storeLayer(ctx context.Context, content io.Reader, d digest.Digest) (blob cas.Entry, err error) {
	if !j.store.cfg.StoreOnly {
		_, err = j.store.trees.ensure(ctx, d.Encoded(), j.putAndExtract(ctx, content, d, &blob))
		if err != nil || !blob.Digest.IsZero() {
			return blob, err
		}
	}
	return j.put(ctx, content, d)
}

// isBadContent reports whether the same bytes would fail again.
func isBadContent(err error) bool {
	var content invalid
	var helper *layer.Error
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return false
	}
	return errors.As(err, &content) || errors.As(err, &helper) || strings.Contains(problem.Of(err).GetLimit(), "images.max_")
}

// publicBlob finds an intact layer that came from a registry. A layer that only an agent has is
// downloaded, or a manifest could name it to read it.
func (j *job) publicBlob(ctx context.Context, d digest.Digest, sp *spool) (cas.Entry, bool) {
	blob := sp.blob
	for _, img := range j.store.catalog.all() {
		if found, ok := img.blobs[d]; ok && img.Agent == "" && j.store.catalog.byID(img.id, j.holder) != nil {
			blob = found
			break
		}
	}
	if blob.Digest.IsZero() {
		return blob, false
	}
	_, err := j.store.cas.PutDirectory(ctx, &cas.Directory{Entries: []cas.Entry{{Name: "blob", Type: cas.TypeFile, Size: blob.Size, Digest: blob.Digest, Chunks: blob.Chunks}}})
	return blob, err == nil
}
