package imagestore

import (
	"context"
	"errors"
	"io"
	"strings"
	"syscall"
	"time"

	"skerry.internal/internal/format/decodelimit"
	"skerry.internal/internal/linux/layer"
	"skerry.internal/proto/problem"
)

// concurrentDownloads limits a family's layers in flight, which each hold a connection, buffers and a helper.
// A pull outlasts its caller, so waitingDownloads limits what stays behind.
const concurrentDownloads, waitingDownloads = 32, 4096

var downloads = decodelimit.NewBudget(concurrentDownloads, waitingDownloads)

// pullLayer stores and unpacks a layer. Pulls that share it take turns, and each continues
// where the last one ended.
func (j *job) pullLayer(ctx context.Context, repo *repository, l Layer) (blob, error) {
	turn, err := awaitTurn(ctx, downloads, fieldReference, concurrentDownloads+waitingDownloads, "downloads of layers")
	if err != nil {
		return blob{}, err
	}
	defer turn.Release()
	s := j.store
	sp, err := s.spools.acquire(ctx, l.spool())
	if err != nil {
		return blob{}, err
	}
	defer s.spools.release(sp)
	return j.reuseLayer(ctx, "", l, func() (blob, error) {
		resumed := sp.bytes.Load() > 0
		b, err := j.fetchLayer(ctx, repo, l, sp)
		if resumed && isBadContent(err) {
			// A power failure or another registry may have left wrong bytes. They do not count toward the limits.
			return s.newJob(j.agent, j.holder).fetchLayer(ctx, repo, l, sp)
		}
		return b, err
	})
}

// fetchLayer reads a layer from its spool, and the rest from the registry.
func (j *job) fetchLayer(ctx context.Context, repo *repository, l Layer, sp *spool) (blob, error) {
	began := time.Now()
	file, err := sp.open()
	if err != nil {
		return blob{}, err
	}
	defer file.Close()
	offset := sp.bytes.Load()
	rest, done := repo.download(ctx, l.descriptor(), offset)
	defer done()
	spooled := readerFunc(func(p []byte) (int, error) {
		n, err := io.TeeReader(rest, file).Read(p)
		sp.bytes.Add(int64(n))
		j.store.metrics.bytes.Add(float64(n))
		return n, err
	})
	// The archive is metered too, because it can be larger than its content.
	content := j.store.newJob(j.agent, j.holder).metered(ctx, io.MultiReader(io.NewSectionReader(file, 0, offset), spooled))
	b, err := j.storeLayer(ctx, l, content, io.NewSectionReader(file, 0, l.Size))
	if err == nil {
		j.store.spools.remember(b, began)
	} else if isBadContent(err) {
		sp.discard()
	}
	return b, err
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
