package loan

import (
	"skerry.internal/cas"
	"skerry.internal/internal/linux/ondemand"
)

const (
	// A read of a small file brings those within neighborhood places in the archive, up to these sizes for one and for all.
	neighborhood, maxNeighbor, neighborBytes = 48, 128 << 10, 512 << 10
	// After minRun chunks of a file in a row, as many are fetched ahead, up to maxRun.
	minRun, maxRun = 2, 16
	// prefetchBatch is small, because a read may have to wait for all of it.
	prefetchBatch = 2 << 20
	// A prefetch takes at most minPrefetch, or the image's size divided by prefetchShare. An earlier task may have read everything.
	minPrefetch, prefetchShare = 256 << 20, 4
)

// neighbors returns the small files near one, which are usually those of its directory.
func (m *Image) neighbors(file uint32) (refs []cas.Ref) {
	files, left := *m.files.Load(), int64(neighborBytes)
	for distance := uint32(1); distance <= neighborhood; distance++ {
		for _, number := range [...]uint32{file + distance, file - distance} {
			if c := files.At(number); c.Size > 0 && c.Size <= min(maxNeighbor, left) {
				refs = append(refs, refOf(c))
				left -= c.Size
			}
		}
	}
	return refs
}

// readAhead requests the next chunks of a file when half of them are missing. It does not wait.
func (m *Image) readAhead(next []chunk, run int) {
	if run < minRun {
		return
	}
	var refs []cas.Ref
	for _, c := range next[:min(run, len(next))] {
		refs = append(refs, c.ref())
	}
	half := (len(refs) + 1) / 2
	refs = m.fetcher.lacking(refs)
	if len(refs) == 0 || len(refs) < half {
		return
	}
	select {
	case m.fetcher.ahead <- struct{}{}:
		m.fetcher.start(refs, m.fetcher.ahead)
	default:
	}
}

// Prefetch requests the parts of a History in their order. It ignores those that the image lacks, and failures.
func (m *Image) Prefetch(parts []uint64) {
	files := *m.files.Load()
	var total int64
	for number := range files.Count() {
		total += files.At(number + 1).Size
	}
	left := max(minPrefetch, total/prefetchShare)
	var batch []cas.Ref
	var size int64
	for _, ref := range m.resolve(files, parts[:min(len(parts), maxRemembered)]) {
		left -= ref.Size
		if left < 0 {
			break
		}
		batch = append(batch, ref)
		size += ref.Size
		if size >= prefetchBatch {
			m.fetchAhead(batch)
			batch, size = nil, 0
		}
	}
	m.fetchAhead(batch)
}

// resolve fetches the chunk lists of some parts together, and returns their chunks.
func (m *Image) resolve(files ondemand.Files, parts []uint64) (refs []cas.Ref) {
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
		if i := part(p).chunk(); i < len(chunks) && chunks[i].size > 0 {
			refs = append(refs, chunks[i].ref())
		}
	}
	return refs
}

func (m *Image) fetchAhead(refs []cas.Ref) []*flight {
	m.fetcher.ahead <- struct{}{}
	return m.fetcher.start(m.fetcher.lacking(refs), m.fetcher.ahead)
}
