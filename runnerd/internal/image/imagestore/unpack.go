package imagestore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/opencontainers/go-digest"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"skerry.internal/cas"
	"skerry.internal/internal/linux/layer"
	"skerry.internal/runnerd/internal/image/layertree"
)

// sender sends an uncompressed archive twice: by files, and as a whole. The receiver needs only one.
type sender func(files layertree.Sink, whole io.Writer) error

// poolingSink puts files into the pool, and sends the helper their numbers.
type poolingSink struct {
	layer.Stream
	to *target
}

func (s poolingSink) File(file cas.Entry, content io.Reader) error {
	number, err := s.to.files.Add(file, content)
	if err != nil {
		return err
	}
	s.to.pooled += file.Size
	return s.Pooled(number, file.Size)
}

// extract unpacks a layer.
func (j *job) extract(ctx context.Context, to *target, send sender) (layer.Size, error) {
	spare := j.store.cfg.spareInodes()
	size, err := to.host.UnpackStream(ctx, to.dir, to.pool, layer.Size{Bytes: j.limits.MaxBytes, Inodes: j.limits.MaxEntries}, func(s layer.Stream) error {
		if to.pool == "" {
			return send(layertree.Discard{}, s)
		}
		return send(poolingSink{s, to}, io.Discard)
	})
	// The files are still there, so a shortage of inodes can be seen.
	switch {
	case err != nil && ctx.Err() == nil && j.store.cfg.spareInodes() <= min(spare/100, j.store.cfg.KeepInodes):
		return size, tooManyFiles(spare)
	case errors.Is(err, unix.EFBIG):
		return size, j.layerTooLarge()
	}
	return size, err
}

// spareInodes returns how many files the disk can take before it reaches its reserve.
func (c *Config) spareInodes() int64 {
	var fs unix.Statfs_t
	if unix.Statfs(c.Probe.Dir, &fs) != nil || fs.Files == 0 { // some file systems make inodes as they need them
		return math.MaxInt64
	}
	return max(int64(min(fs.Ffree, math.MaxInt64))-c.KeepInodes, 0)
}

// treeName says what an unpacked layer was verified against. Other agents' images share the
// tree, so a peer's word that a diff id belongs to a digest is not enough.
func (b blob) treeName() string {
	if b.isTree() && b.diffID != b.digest {
		return b.digest.Encoded() + "." + b.diffID.Encoded()
	}
	return b.digest.Encoded()
}

// holdUnpacked holds a layer, and returns its directory if it has one.
func (j *job) holdUnpacked(a area, b blob) string {
	j.store.holds.add(j.holder, string(b.digest))
	return cmp.Or(j.store.trees.find(a, b.treeName()), j.store.trees.find(a, b.digest.Encoded()))
}

// prepare unpacks a stored layer, if the runner executes.
func (j *job) prepare(ctx context.Context, b blob) error {
	if j.store.cfg.StoreOnly {
		return nil
	}
	a, err := j.store.trees.area(ctx)
	if err == nil && j.holdUnpacked(a, b) == "" {
		_, err = j.unpackStored(ctx, b)
	}
	return err
}

// unpackStored returns the directory of a layer in the store.
func (j *job) unpackStored(ctx context.Context, b blob) (string, error) {
	if err := j.store.cfg.Admit(ctx, j.agent); err != nil {
		return "", err
	}
	dir, err := j.store.trees.ensure(ctx, b.treeName(), j.fromStore(ctx, b, false))
	if errors.Is(err, cas.ErrCorrupt) && b.isTree() { // the damage may be in the pool
		return j.store.trees.ensure(ctx, b.treeName(), j.store.newJob(j.agent, j.holder).fromStore(ctx, b, true))
	}
	return dir, err
}

func (j *job) fromStore(ctx context.Context, b blob, repair bool) filler {
	return func(to *target) (string, layer.Size, error) {
		to.files.Repair = repair
		if !b.isTree() {
			to.pool = ""
		}
		size, err := j.extract(ctx, to, func(files layertree.Sink, whole io.Writer) error {
			whole = io.MultiWriter(j.meter(ctx), whole)
			if b.isTree() {
				return j.sendTree(ctx, b, to, files, whole)
			}
			return j.sendArchive(ctx, b, whole)
		})
		return b.treeName(), size, err
	}
}

// sendTree reads from the pool what that has, which needs no decompression.
func (j *job) sendTree(ctx context.Context, b blob, to *target, files layertree.Sink, whole io.Writer) error {
	open := func(file cas.Entry) (io.ReadCloser, error) {
		if to.pool != "" {
			if pooled, err := to.files.Open(file); pooled != nil || err != nil {
				return pooled, err
			}
		}
		return j.store.cas.OpenFile(ctx, file)
	}
	sum := newTally()
	if err := layertree.Join(ctx, j.store.cas, b.entry.Digest, open, files, io.MultiWriter(whole, sum)); err != nil {
		return err
	}
	return sum.verify(b.diffID)
}

func (j *job) sendArchive(ctx context.Context, b blob, whole io.Writer) error {
	file, err := j.store.cas.OpenFile(ctx, b.entry)
	if err != nil {
		return err
	}
	defer file.Close()
	sum := newTally()
	plain, done, err := decompress(io.TeeReader(file, sum))
	if err != nil {
		return err
	}
	defer done()
	if _, err := io.CopyBuffer(whole, plain, make([]byte, bufferSize)); err != nil {
		return err
	}
	return sum.verify(b.digest)
}

func (t *tally) verify(want digest.Digest) error {
	if t.Digest() != want {
		return fmt.Errorf("the stored layer %s has another digest: %w", want, cas.ErrCorrupt)
	}
	return nil
}

// unpack holds an image's layers and returns their directories.
func (j *job) unpack(ctx context.Context, img *image) ([]string, error) {
	a, err := j.store.trees.area(ctx)
	if err != nil {
		return nil, err
	}
	lower := make([]string, len(img.layers))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(concurrentLayers)
	for i, d := range img.layers {
		if lower[i] = j.holdUnpacked(a, img.blobs[d]); lower[i] == "" {
			group.Go(func() (err error) {
				lower[i], err = j.unpackStored(ctx, img.blobs[d])
				return err
			})
		}
	}
	return lower, group.Wait()
}

// unpacked needs no other runner. The caller holds the image.
func (s *Store) unpacked(ctx context.Context, agent string, img *image, holder string) (Unpacked, error) {
	if s.Borrower.Unfinished(img.id) {
		spec, err := s.Borrower.mounts.spec(ctx, img)
		if err != nil {
			return Unpacked{}, explain(fieldImage, err)
		}
		return Unpacked{Image: img.message(), Lower: []string{spec.Dir}, OnDemand: spec}, nil
	}
	if img.Loan != nil { // it was completed since the caller found it
		return s.hold(ctx, agent, img.id, holder)
	}
	lower, err := s.newJob(agent, holder).unpack(ctx, img)
	if err == nil {
		lower, err = s.trees.withInherited(ctx, img.id, lower)
	}
	if err != nil {
		return Unpacked{}, explain(fieldImage, err)
	}
	return Unpacked{Image: img.message(), Lower: lower, trees: s.trees.madeNow(lower)}, nil
}
