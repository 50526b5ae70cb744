package loan

import (
	"slices"

	"skerry.internal/cas"
	"skerry.internal/internal/linux/ondemand"
)

const (
	// A read of a small file brings those within neighborhood places in the archive, up to these sizes for one and for all.
	neighborhood, maxNeighbor, neighborBytes = 64, 48 << 10, 256 << 10
	// scanBytes replaces both sizes while guesses pay.
	scanBytes = 2 << 20
	// For each chunksPerGuess chunks of a file that were read in a row, one is fetched ahead, up to maxAhead.
	chunksPerGuess, maxAhead = 4, 12
	// prefetchBatch is small, because a read may have to wait for all of it.
	prefetchBatch = 2 << 20
	// A prefetch takes at most minPrefetch, or the image's size divided by prefetchShare. An earlier task may have read everything.
	minPrefetch, prefetchShare = 256 << 20, 4
)

// layout is what guesses need of an index.
type layout struct {
	files ondemand.Files
	// dirs has the directory of each file by its number, or 0 if a higher layer hides the file.
	dirs []ondemand.ID
}

// SetIndex lets it fetch other files than the one that is read. nil frees that memory.
func (m *Image) SetIndex(index *ondemand.Index) {
	l := &layout{}
	if index != nil {
		l.files, l.dirs = slices.Clone(index.Files), make([]ondemand.ID, index.Files.Count()+1)
		for id := ondemand.RootID; id <= index.Last(); id++ {
			if file := index.Attributes(id).File; file != 0 && int(file) < len(l.dirs) {
				l.dirs[file] = index.Parent(id)
			}
		}
	}
	m.layout.Store(l)
	m.expected.Store(&map[cas.Digest]cas.Ref{})
}

func (l *layout) dirOf(file uint32) ondemand.ID {
	if int(file) >= len(l.dirs) {
		return 0
	}
	return l.dirs[file]
}

// neighbors returns missing small files of a file's directory. During a scan, it adds those of the next ones.
func (m *Image) neighbors(file uint32) (refs []cas.Ref) {
	l, scan := m.layout.Load(), m.guesses.pay()
	largest, left := int64(maxNeighbor), int64(neighborBytes)
	if scan {
		largest, left = cas.ChunkedFrom-1, scanBytes
	}
	for distance := uint32(1); distance <= neighborhood; distance++ {
		for _, number := range [...]uint32{file + distance, file - distance} {
			c, dir := l.files.At(number), l.dirOf(number)
			if dir != 0 && (scan || dir == l.dirOf(file)) && c.Size <= min(largest, left) && !m.fetcher.cfg.has(refOf(c)) {
				refs = append(refs, refOf(c))
				left -= c.Size
			}
		}
	}
	m.guesses.add(refs)
	return refs
}

// readAhead requests the next chunks of a file when half of them are missing. It does not wait.
func (m *Image) readAhead(next []chunk, run int) {
	count := run / chunksPerGuess
	if run > 0 && m.guesses.pay() {
		count = 2 * run
	}
	var refs []cas.Ref
	for _, c := range next[:min(count, maxAhead, len(next))] {
		refs = append(refs, c.ref())
	}
	half := (len(refs) + 1) / 2
	refs = m.fetcher.lacking(refs)
	if len(refs) == 0 || len(refs) < half {
		return
	}
	select {
	case m.fetcher.ahead <- struct{}{}:
		m.guesses.add(refs)
		m.fetcher.start(refs, m.fetcher.ahead)
	default:
	}
}

// Prefetch requests the parts of a History in their order. It ignores those that the image lacks, and failures.
func (m *Image) Prefetch(parts []uint64) {
	files := m.layout.Load().files
	var total int64
	for number := range files.Count() {
		total += files.At(number + 1).Size
	}
	parts = parts[:min(len(parts), maxRemembered)]
	var batch []cas.Ref
	var size int64
	refs := m.resolve(files, parts, max(minPrefetch, total/prefetchShare))
	m.expected.Store(new(byDigest(refs)))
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
	m.fetcher.ahead <- struct{}{}
	return m.fetcher.start(m.fetcher.lacking(refs), m.fetcher.ahead)
}
