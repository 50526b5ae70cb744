package imagestore

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"sync/atomic"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/opencontainers/go-digest"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"skerry.internal/cas"
	"skerry.internal/internal/layer"
)

const (
	// concurrentLayers is how many layers of one image are fetched and unpacked concurrently.
	concurrentLayers = 4
	// admitEvery is how many bytes are written between checks of the free space. They can be 2,048 files.
	admitEvery    = 1 << 20
	maxZstdWindow = 32 << 20
	bufferSize    = 256 << 10

	gzipMagic = "\x1f\x8b"
	zstdMagic = "\x28\xb5\x2f\xfd"
)

// job is one operation that adds data for an agent.
type job struct {
	store  *Store
	agent  string
	holder string
	limits Settings
	// stored and unpacked count the bytes so far.
	stored, unpacked atomic.Int64
}

func (s *Store) newJob(agent, holder string) *job {
	return &job{store: s, agent: agent, holder: holder, limits: s.cfg.Settings()}
}

// storing runs f as a job whose blobs and trees are kept until it returns.
func (s *Store) storing(ctx context.Context, agent, field string, f func(*job) (*image, error)) (*image, error) {
	if err := s.cfg.Admit(ctx, agent); err != nil {
		return nil, explain(field, err)
	}
	session, err := s.cas.NewSession(ctx)
	if err != nil {
		return nil, explain(field, err)
	}
	defer session.End()
	holder, release := s.holds.temporary()
	defer release()
	img, err := f(s.newJob(agent, holder))
	if err == nil {
		img, err = s.catalog.add(ctx, img)
	}
	return img, explain(field, err)
}

// readerFunc is an io.Reader.
type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// metered stops r at the limit of an image's size, and when the disk is nearly full.
func (j *job) metered(ctx context.Context, r io.Reader, total *atomic.Int64) io.Reader {
	return readerFunc(func(p []byte) (int, error) {
		n, err := r.Read(p)
		sum := total.Add(int64(n))
		if sum > j.limits.MaxBytes {
			return 0, tooLarge(j.limits.MaxBytes, "bytes", "max_bytes")
		}
		if sum/admitEvery != (sum-int64(n))/admitEvery {
			if err := j.store.cfg.Admit(ctx, j.agent); err != nil {
				return 0, err
			}
		}
		return n, err
	})
}

// decompress detects gzip and zstd by content, because archives often have wrong media types.
// A failure to decompress is an invalid, and an error of r stays what it is.
func decompress(r io.Reader) (plain io.Reader, done func(), err error) {
	var sourceErr atomic.Pointer[error]
	buffered := bufio.NewReaderSize(readerFunc(func(p []byte) (int, error) {
		n, err := r.Read(p)
		if err != nil && !errors.Is(err, io.EOF) {
			sourceErr.Store(&err)
		}
		return n, err
	}), bufferSize)
	blame := func(err error) error {
		if cause := sourceErr.Load(); cause != nil {
			return *cause
		} else if err == nil || errors.Is(err, io.EOF) {
			return err
		}
		return invalidf("it cannot be decompressed: %v", err)
	}
	var decoder io.Reader = buffered
	done = func() {}
	switch magic, _ := buffered.Peek(4); {
	case bytes.HasPrefix(magic, []byte(gzipMagic)):
		decoder, err = gzip.NewReader(buffered)
	case isZstd(magic):
		var z *zstd.Decoder
		if z, err = zstd.NewReader(buffered, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxZstdWindow)); err == nil {
			decoder, done = z, z.Close
		}
	}
	return readerFunc(func(p []byte) (int, error) {
		n, err := decoder.Read(p)
		return n, blame(err)
	}), done, blame(err)
}

// isZstd reports whether four bytes start a frame, which may be a skippable one (RFC 8878, 3.1.2).
func isZstd(magic []byte) bool {
	return string(magic) == zstdMagic || len(magic) == 4 && magic[0]&0xf0 == 0x50 && string(magic[1:]) == "\x2a\x4d\x18"
}

// extract unpacks a layer that may be compressed.
func (j *job) extract(ctx context.Context, h layer.Host, dir string, blob io.Reader) (layer.Size, error) {
	plain, done, err := decompress(blob)
	if err != nil {
		return layer.Size{}, err
	}
	defer done()
	source := bufio.NewReaderSize(j.metered(ctx, plain, &j.unpacked), bufferSize)
	spare := j.store.spareInodes()
	size, err := h.Unpack(ctx, dir, readerFunc(source.Read), layer.Size{Bytes: j.limits.MaxBytes, Inodes: j.limits.MaxEntries})
	// The files are still there, so a shortage of inodes can be seen.
	switch {
	case err != nil && ctx.Err() == nil && j.store.spareInodes() <= min(spare/100, j.store.cfg.KeepInodes):
		return size, tooManyFiles(spare)
	case errors.Is(err, unix.EFBIG):
		return size, tooLarge(j.limits.MaxEntries, fmt.Sprintf("entries or %d bytes in a layer", j.limits.MaxBytes), "max_entries and images.max_bytes")
	}
	return size, err
}

// spareInodes returns how many files the disk can take before it reaches its reserve.
func (s *Store) spareInodes() int64 {
	var fs unix.Statfs_t
	if unix.Statfs(s.cfg.Probe.Dir, &fs) != nil || fs.Files == 0 { // some file systems make inodes as they need them
		return math.MaxInt64
	}
	return max(int64(min(fs.Ffree, math.MaxInt64))-s.cfg.KeepInodes, 0)
}

// put stores a layer. want is its digest, if that is known.
func (j *job) put(ctx context.Context, r io.Reader, want digest.Digest) (cas.Entry, error) {
	blob, err := j.store.cas.PutFile(ctx, j.metered(ctx, r, &j.stored))
	if err == nil && want != "" && digestOf(blob) != want {
		return blob, invalidf("the layer %s has the digest %s", want, blob.Digest)
	}
	return blob, err
}

// putAndExtract returns a filler that stores a layer in blob while it unpacks it.
func (j *job) putAndExtract(ctx context.Context, r io.Reader, want digest.Digest, blob *cas.Entry) filler {
	return func(h layer.Host, dir string) (string, layer.Size, error) {
		// A kernel pipe has a buffer, so neither side waits for each piece of the other.
		out, in, err := os.Pipe()
		if err != nil {
			return "", layer.Size{}, err
		}
		_, _ = unix.FcntlInt(in.Fd(), unix.F_SETPIPE_SZ, 1<<20) // only for speed
		stored := make(chan error, 1)
		go func() {
			defer in.Close()
			var err error
			*blob, err = j.put(ctx, io.TeeReader(r, in), want)
			stored <- err
		}()
		size, err := j.extract(ctx, h, dir, out)
		if err == nil {
			_, err = io.Copy(io.Discard, out)
		}
		_ = out.Close()
		if putErr := <-stored; putErr != nil && (err == nil || !errors.Is(putErr, unix.EPIPE)) {
			err = putErr
		}
		j.store.holds.add(j.holder, blob.Digest.String())
		return blob.Digest.Hex(), size, err
	}
}

// unpackStored returns the directory of a layer in the store.
func (j *job) unpackStored(ctx context.Context, blob cas.Entry) (string, error) {
	return j.store.trees.ensure(ctx, blob.Digest.Hex(), func(h layer.Host, dir string) (string, layer.Size, error) {
		if err := j.store.cfg.Admit(ctx, j.agent); err != nil {
			return "", layer.Size{}, err
		}
		file, err := j.store.cas.OpenFile(ctx, blob)
		if err != nil {
			return "", layer.Size{}, err
		}
		defer file.Close()
		// Other agents' images share the tree, so a peer's word for the digest is not enough.
		verifier := digestOf(blob).Verifier()
		content := io.TeeReader(file, verifier)
		size, err := j.extract(ctx, h, dir, content)
		if err == nil {
			_, err = io.Copy(io.Discard, content)
		}
		if err == nil && !verifier.Verified() {
			err = invalidf("the layer %s has another digest", blob.Digest)
		}
		return blob.Digest.Hex(), size, err
	})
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
		j.store.holds.add(j.holder, string(d))
		if lower[i] = j.store.trees.find(a, d.Encoded()); lower[i] == "" {
			group.Go(func() (err error) {
				lower[i], err = j.unpackStored(ctx, img.blobs[d])
				return err
			})
		}
	}
	return lower, group.Wait()
}

func (s *Store) unpacked(ctx context.Context, agent string, img *image, holder string) (Unpacked, error) {
	lower, err := s.newJob(agent, holder).unpack(ctx, img)
	if err != nil {
		return Unpacked{}, explain(fieldImage, err)
	}
	return Unpacked{Image: img.message(), Lower: lower}, nil
}
