package imagestore

import (
	"context"
	"errors"
	"io"
	"sync"

	"github.com/klauspost/readahead"
	"github.com/opencontainers/go-digest"
	"golang.org/x/sync/errgroup"

	"skerry.internal/cas"
	"skerry.internal/internal/linux/layer"
	"skerry.internal/runnerd/internal/image/layertree"
)

// buffersAhead lets decompression continue while the store waits for the disk.
const buffersAhead = 32

// eachLayer collects the blobs of an image's layers.
func (j *job) eachLayer(ctx context.Context, c contents, get func(context.Context, Layer) (blob, error)) (map[digest.Digest]blob, error) {
	var mu sync.Mutex
	blobs := map[digest.Digest]blob{}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(concurrentLayers)
	for _, l := range c.layerList() {
		group.Go(func() error {
			b, err := get(ctx, l)
			mu.Lock()
			defer mu.Unlock()
			blobs[l.Digest] = b
			return err
		})
	}
	return blobs, group.Wait()
}

// knownLayer finds an intact layer that came from a registry, or is in an image of owner. Nobody
// else's is used, or a manifest could name it to read it. The caller's session keeps it.
func (s *Store) knownLayer(ctx context.Context, owner string, l Layer) (blob, bool) {
	b := s.spools.stored(l.spool()) // first, because a pull drops this after it has added its image
	if !b.serves(l) {
		b = s.catalog.layer(owner, l)
	}
	if !b.serves(l) || b.entry.Digest.IsZero() {
		return blob{}, false
	}
	if _, err := s.cas.PutDirectory(ctx, &cas.Directory{Entries: []cas.Entry{b.inImage()}}); err != nil {
		return blob{}, false
	}
	return b, true
}

// reuseLayer prepares a known layer. It calls store if there is none, or if that is damaged or forged.
func (j *job) reuseLayer(ctx context.Context, owner string, l Layer, store func() (blob, error)) (blob, error) {
	j.store.holds.add(j.holder, string(l.Digest))
	if b, ok := j.store.knownLayer(ctx, owner, l); ok {
		if err := j.prepare(ctx, b); !errors.Is(err, cas.ErrCorrupt) {
			return b, err
		}
	}
	return store()
}

// storeLayer stores and unpacks an archive. Once content has been read, again has the same bytes.
func (j *job) storeLayer(ctx context.Context, l Layer, content, again io.Reader) (b blob, err error) {
	if !j.store.cfg.StoreOnly {
		_, err = j.store.trees.ensure(ctx, l.Digest.Encoded(), j.splitAndExtract(ctx, content, l.Digest, &b))
	}
	if err == nil && !b.isTree() {
		b, err = j.split(ctx, content, l.Digest, layertree.Discard{}, io.Discard)
	}
	if err != nil || b.serves(l) {
		return b, err
	}
	// With a wrong diff id, only the archive can be verified later.
	file, err := j.store.cas.PutFile(ctx, j.store.newJob(j.agent, j.holder).metered(ctx, again))
	return fileBlob(file), err
}

// splitAndExtract returns a filler that stores a layer in b while it unpacks it.
func (j *job) splitAndExtract(ctx context.Context, r io.Reader, want digest.Digest, b *blob) filler {
	return func(to *target) (string, layer.Size, error) {
		size, err := j.extract(ctx, to, func(files layertree.Sink, whole io.Writer) (err error) {
			to.source.r = r
			*b, err = j.split(ctx, &to.source, want, files, whole)
			return err
		})
		if err != nil {
			return "", size, err
		}
		j.store.holds.add(j.holder, string(b.digest))
		return b.digest.Encoded(), size, nil
	}
}

// split stores an archive as a tree, and passes it on as a sender does. want is its digest, or "" for
// an uncompressed one that this runner is making.
func (j *job) split(ctx context.Context, r io.Reader, want digest.Digest, files layertree.Sink, whole io.Writer) (blob, error) {
	plain := newTally()
	archive := plain
	if want != "" {
		archive = newTally()
		decompressed, done, err := decompress(io.TeeReader(r, archive))
		if err != nil {
			return blob{}, err
		}
		defer done()
		ahead, err := readahead.NewReaderSize(decompressed, buffersAhead, bufferSize)
		if err != nil {
			return blob{}, err
		}
		defer ahead.Close()
		r = ahead
	}
	tree, err := layertree.Split(ctx, j.store.cas, io.TeeReader(j.metered(ctx, r), io.MultiWriter(plain, whole)), j.limits.MaxEntries, files)
	switch {
	case errors.Is(err, layertree.ErrNotTar):
		return blob{}, invalidf("a layer is %v", err)
	case errors.Is(err, layertree.ErrTooManyEntries):
		return blob{}, j.layerTooLarge()
	case err != nil:
		return blob{}, err
	case want != "" && archive.Digest() != want:
		return blob{}, invalidf("the layer %s has the digest %s", want, archive.Digest())
	}
	return blob{entry: cas.Entry{Type: cas.TypeDir, Digest: tree}, digest: archive.Digest(), size: archive.size, diffID: plain.Digest(), expanded: plain.size}, nil
}

// tally is the digest and the size of what is written to it.
type tally struct {
	digest.Digester
	size int64
}

func newTally() *tally { return &tally{Digester: digest.SHA256.Digester()} }

func (t *tally) Write(p []byte) (int, error) {
	t.size += int64(len(p))
	return t.Hash().Write(p)
}
