package layertree

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"skerry.internal/cas"
	"skerry.internal/internal/linux/layer"
	"skerry.internal/internal/linux/ondemand"
)

// Objects returns the contents of some objects, in their order. They may come from another runner.
type Objects func(ctx context.Context, refs []cas.Ref) ([][]byte, error)

// maxMetadata limits the compressed headers that ReadMetadata keeps in memory, and maxGroups the lists of files.
const maxMetadata, maxGroups = 64 << 20, 1 << 15

// Metadata is all of a layer but the content of its files.
type Metadata struct {
	// Files are in the order of the archive.
	Files []ondemand.Content

	headers []byte
}

// ReadMetadata needs at most three calls of get.
func ReadMetadata(ctx context.Context, get Objects, tree cas.Digest) (m Metadata, _ error) {
	refs, err := get.References(ctx, cas.Ref{Kind: cas.KindDirectory, Digest: tree, Size: -1})
	if err != nil {
		return m, err
	}
	last := len(refs) - 1
	if last < 0 || slices.IndexFunc(refs, func(r cas.Ref) bool { return r.Kind != cas.KindDirectory }) != last {
		return m, errMalformed
	}
	if refs[last].Size > maxMetadata || last > maxGroups {
		return m, fmt.Errorf("%w: its metadata is too large", layer.ErrNeedsUnpacking)
	}
	objects, err := get(ctx, refs)
	if err != nil {
		return m, err
	}
	for _, group := range objects[:last] {
		files, err := cas.References(cas.KindDirectory, group)
		if err != nil {
			return m, err
		}
		for _, f := range files {
			if f.Size <= 0 || (f.Kind == cas.KindChunkList) != (f.Size >= cas.ChunkedFrom) {
				return m, errMalformed
			}
			m.Files = append(m.Files, ondemand.Content{Digest: [32]byte(f.Digest.Bytes()), Size: f.Size})
		}
	}
	m.headers, err = get.File(ctx, refs[last], objects[last])
	return m, err
}

// References returns what a directory or a chunk list names.
func (get Objects) References(ctx context.Context, ref cas.Ref) ([]cas.Ref, error) {
	objects, err := get(ctx, []cas.Ref{ref})
	if err != nil {
		return nil, err
	}
	return cas.References(ref.Kind, objects[0])
}

// File returns the content of a file, given the object that its reference names.
func (get Objects) File(ctx context.Context, ref cas.Ref, object []byte) ([]byte, error) {
	if ref.Kind == cas.KindBlob {
		return object, nil
	}
	if size, _, err := cas.ChunkedFile(object); err != nil || size != ref.Size {
		return nil, errMalformed
	}
	refs, _ := cas.References(ref.Kind, object) // it was just parsed
	chunks, err := get(ctx, refs)
	return bytes.Join(chunks, nil), err
}

// Send sends the archive with numbers in the place of its files. They start after before.
func (m Metadata) Send(to layer.Stream, before int) error {
	sent := 0
	return readHeaders(bytes.NewReader(m.headers), func(piece []byte) error {
		if len(piece) > 0 {
			_, err := to.Write(piece)
			return err
		}
		if sent == len(m.Files) {
			return errMalformed
		}
		sent++
		return to.Pooled(uint64(before+sent), m.Files[sent-1].Size)
	})
}

// maxOutlines is the memory for the files of one image, which is enough for about a million.
const maxOutlines = 320 << 20

// BuildIndex returns the index of some layers, the top one first, and the size that each has when it is unpacked.
func BuildIndex(ctx context.Context, get Objects, trees []cas.Digest) ([]byte, []layer.Size, error) {
	metadata, outlines, sizes := make([]Metadata, len(trees)), make([]*layer.Outline, len(trees)), make([]layer.Size, len(trees))
	var group errgroup.Group
	group.SetLimit(8)
	for i, tree := range trees {
		group.Go(func() (err error) {
			metadata[i], err = ReadMetadata(ctx, get, tree)
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return nil, nil, err
	}
	var files []ondemand.Content
	var budget atomic.Int64
	budget.Store(maxOutlines)
	for i, m := range metadata {
		before := len(files)
		files = append(files, m.Files...)
		group.Go(func() (err error) {
			outlines[i], err = layer.ReadOutline(i, &budget, func(s layer.Stream) error { return m.Send(s, before) })
			if err == nil {
				sizes[i] = outlines[i].Size
			}
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return nil, nil, err
	}
	return ondemand.Encode(layer.MergeOutlines(outlines), files), sizes, nil
}
