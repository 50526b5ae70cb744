package layertree

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	"skerry.internal/cas"
	"skerry.internal/internal/linux/layer"
	"skerry.internal/internal/linux/ondemand"
)

// Objects returns the contents of some objects, in their order. They may come from another runner.
type Objects func(ctx context.Context, refs []cas.Ref) ([][]byte, error)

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

// groupsPerRequest limits the objects of a layer that are in memory before their files are counted.
const groupsPerRequest = 1024

var errTooLarge = fmt.Errorf("%w: its metadata is too large", layer.ErrNeedsUnpacking)

// listing has the references of a layer's tree: its groups, and last its headers.
type listing []cas.Ref

func (l listing) groups() int64 { return int64(len(l) - 1) }

func (l listing) headers() cas.Ref { return l[len(l)-1] }

func readListing(ctx context.Context, get Objects, tree cas.Digest) (listing, error) {
	const entryBytes = 128 // more than a group's entry takes
	objects, err := get(ctx, []cas.Ref{{Kind: cas.KindDirectory, Digest: tree, Size: -1}})
	if err != nil {
		return nil, err
	}
	if len(objects[0]) > maxGroups*entryBytes {
		return nil, errTooLarge
	}
	refs, err := cas.References(cas.KindDirectory, objects[0])
	if err != nil {
		return nil, err
	}
	last := len(refs) - 1
	if last < 0 || slices.IndexFunc(refs, func(r cas.Ref) bool { return r.Kind != cas.KindDirectory }) != last {
		return nil, errMalformed
	}
	return refs, nil
}

// metadata is all of a layer but the content of its files.
type metadata struct {
	// files are in the order of the archive.
	files   []ondemand.Content
	headers []byte
}

// read adds the layer's files to a count that the layers of an image share, and stops when that passes maxFiles.
func (l listing) read(ctx context.Context, get Objects, count *atomic.Int64) (m metadata, _ error) {
	var headers []byte
	for refs := range slices.Chunk(l, groupsPerRequest) {
		objects, err := get(ctx, refs)
		if err != nil {
			return m, err
		}
		for i, object := range objects {
			if refs[i].Kind != cas.KindDirectory {
				headers = object
			} else if err := m.addGroup(object, count); err != nil {
				return m, err
			}
		}
	}
	var err error
	m.headers, err = get.File(ctx, l.headers(), headers)
	return m, err
}

func (m *metadata) addGroup(object []byte, count *atomic.Int64) error {
	files, err := cas.References(cas.KindDirectory, object)
	if err != nil {
		return err
	}
	if count.Add(int64(len(files))) > maxFiles {
		return errTooLarge
	}
	for _, f := range files {
		if f.Size <= 0 || (f.Kind == cas.KindChunkList) != (f.Size >= cas.ChunkedFrom) {
			return errMalformed
		}
		m.files = append(m.files, ondemand.Content{Digest: [32]byte(f.Digest.Bytes()), Size: f.Size})
	}
	return nil
}

// send sends the archive with numbers in the place of its files. They start after before.
func (m metadata) send(ctx context.Context, to layer.Stream, before int) error {
	sent := 0
	return readHeaders(bytes.NewReader(m.headers), func(piece []byte) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		if len(piece) > 0 {
			_, err := to.Write(piece)
			return err
		}
		if sent == len(m.files) {
			return errMalformed
		}
		sent++
		return to.Pooled(uint64(before+sent), m.files[sent-1].Size)
	})
}
