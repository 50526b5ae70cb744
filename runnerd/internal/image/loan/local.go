package loan

import (
	"context"
	"fmt"
	"sort"

	"skerry.internal/cas"
	"skerry.internal/internal/linux/ondemand"
)

// Local reads what this runner has.
type Local struct {
	Store *cas.Store
	Cache *Cache
}

// Read serves a request for an image that is complete.
func (l Local) Read(ctx context.Context, r ondemand.Request) ([][]byte, error) {
	get := func(ref cas.Ref) (object, error) { return l.object(ctx, ref) }
	return readRange(r.Range, get, func(chunks []chunk, i int) (object, error) { return get(chunks[i].ref()) })
}

// Objects implements layertree.Objects.
func (l Local) Objects(ctx context.Context, refs []cas.Ref) (objects [][]byte, err error) {
	objects = make([][]byte, len(refs))
	for i := 0; i < len(refs) && err == nil; i++ {
		objects[i], err = l.Store.GetBytes(ctx, refs[i].Digest)
	}
	return objects, err
}

func (l Local) object(ctx context.Context, ref cas.Ref) (object, error) {
	if o, ok := l.Cache.get(ref); ok {
		return o, nil
	}
	content, err := l.Store.GetBytes(ctx, ref.Digest)
	if err != nil {
		return object{}, err
	}
	o, err := openObject(ref.Kind, content)
	if err == nil {
		l.Cache.put(ref, o)
	}
	return o, err
}

func (l Local) has(ref cas.Ref) bool {
	_, ok := l.Store.StoredSize(ref.Digest)
	if !ok {
		_, ok = l.Cache.get(ref)
	}
	return ok
}

func refOf(c ondemand.Content) cas.Ref {
	ref := cas.Ref{Kind: cas.KindBlob, Size: c.Size}
	ref.Digest, _ = cas.DigestFromBytes(c.Digest[:]) // it has the right length
	if c.Size >= cas.ChunkedFrom {
		ref.Kind = cas.KindChunkList
	}
	return ref
}

// chunksOf returns the chunks of a file. A small one is its only chunk.
func chunksOf(c ondemand.Content, getList func(cas.Ref) (object, error)) ([]chunk, error) {
	ref := refOf(c)
	if ref.Kind == cas.KindBlob {
		return []chunk{{digest: ref.Digest, size: c.Size}}, nil
	}
	list, err := getList(ref)
	return list.chunks, err
}

var errWrongSize = fmt.Errorf("a file's content has another size than its entry: %w", cas.ErrCorrupt)

// readRange returns exactly the requested bytes. The caller must not change them.
func readRange(r ondemand.Range, getList func(cas.Ref) (object, error), getChunk func([]chunk, int) (object, error)) (pieces [][]byte, _ error) {
	chunks, err := chunksOf(r.Content, getList)
	if err != nil {
		return nil, err
	}
	i := sort.Search(len(chunks), func(i int) bool { return chunks[i].offset+chunks[i].size > r.Offset })
	for at, end := r.Offset, r.Offset+r.Length; at < end; i++ {
		if i == len(chunks) {
			return nil, errWrongSize
		}
		o, err := getChunk(chunks, i)
		if err != nil {
			return nil, err
		}
		c := chunks[i]
		if int64(len(o.data)) != c.size {
			return nil, errWrongSize
		}
		pieces = append(pieces, o.data[at-c.offset:min(end-c.offset, c.size)])
		at = c.offset + c.size
	}
	return pieces, nil
}
