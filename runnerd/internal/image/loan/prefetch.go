package loan

import (
	"skerry.internal/cas"
	"skerry.internal/internal/linux/ondemand"
)

const (
	// prefetchBatch is small, because a read may have to wait for all of it.
	prefetchBatch = 1 << 20
	// A prefetch takes at most minPrefetch, or the image's size divided by prefetchShare. An earlier task may have read everything.
	minPrefetch, prefetchShare = 256 << 20, 4
)

// Prefetch requests the parts of a History in their order. It ignores those that the image lacks, and failures.
func (m *Image) Prefetch(parts []uint64) {
	files := m.layout.Load().files
	var total int64
	for number := range files.Count() {
		total += files.At(number + 1).Size
	}
	parts = parts[:min(len(parts), maxRemembered)]
	refs := m.resolve(files, parts, max(minPrefetch, total/prefetchShare))
	m.expected.Store(new(byDigest(refs)))
	m.fetchInOrder(refs)
}

// fetchInOrder returns when it has sent its last request.
func (m *Image) fetchInOrder(refs []cas.Ref) {
	var batch []cas.Ref
	var size int64
	for _, ref := range refs {
		batch = append(batch, ref)
		size += ref.Size
		if size >= prefetchBatch {
			m.fetchAhead(batch)
			batch, size = nil, 0
		}
	}
	m.fetchAhead(batch)
}

// resolve fetches the chunk lists of some parts together, and returns their chunks up to a total size.
func (m *Image) resolve(files ondemand.Files, parts []uint64, left int64) (refs []cas.Ref) {
	var lists []cas.Ref
	for _, p := range parts {
		if ref := refOf(files.At(part(p).file())); ref.Kind == cas.KindChunkList {
			lists = append(lists, ref)
		}
	}
	for _, f := range m.fetchAhead(lists) {
		<-f.done
	}
	getList := func(ref cas.Ref) (object, error) { return m.fetcher.cfg.object(m.fetcher.life, ref) }
	for _, p := range parts {
		chunks, _ := chunksOf(files.At(part(p).file()), getList)
		if i := part(p).chunk(); i < len(chunks) && chunks[i].size > 0 && left > 0 {
			left -= chunks[i].size
			refs = append(refs, chunks[i].ref())
		}
	}
	return refs
}

func (m *Image) fetchAhead(refs []cas.Ref) []*flight {
	if len(refs) == 0 {
		return nil
	}
	m.fetcher.ahead <- struct{}{}
	return m.fetcher.start(m.fetcher.lacking(refs), m.fetcher.ahead)
}
