package loan

import (
	"context"
	"slices"

	"skerry.internal/cas"
	"skerry.internal/internal/format/decodelimit"
	"skerry.internal/internal/linux/ondemand"
)

const (
	// A read of a small file brings those of its directory within neighborhood places in the archive, up to these sizes for one and for all.
	neighborhood, maxNeighbor, neighborBytes = 96, 64 << 10, 512 << 10
	// A chunk brings the next, and another for each chunksPerGuess that were read in a row before it, up to maxAhead.
	chunksPerGuess, maxAhead = 2, 8
	// A scan keeps up to scanBytes and scanFiles ahead of the task.
	scanBytes, scanFiles = 12 << 20, 1024
)

// layout is what guesses need of an index.
type layout struct {
	files ondemand.Files
	// dirs has the directory of each file by its number, or 0 if a higher layer hides the file.
	dirs []ondemand.ID
	// reserved is nil if it is empty.
	reserved *decodelimit.Reservation
}

// layoutBytes is the memory of a layout for each file.
const layoutBytes = 44

var layouts = decodelimit.NewSharedBudget(512 << 20)

// ChargeTo names the family that pays for the next SetIndex.
func (m *Image) ChargeTo(family string) { m.family.Store(&family) }

// SetIndex lets it fetch other files than the one that is read. nil frees that memory. An index
// that is over its family's budget counts as nil.
func (m *Image) SetIndex(index *ondemand.Index) {
	l := &layout{}
	if index != nil {
		l.reserved, _ = layouts.Reserve(m.fetcher.life, *m.family.Load(), layoutBytes*int64(index.Files.Count()))
	}
	if l.reserved != nil {
		l.files, l.dirs = slices.Clone(index.Files), make([]ondemand.ID, index.Files.Count()+1)
		for id := ondemand.RootID; id <= index.Last(); id++ {
			if file := index.Attributes(id).File; file != 0 && int(file) < len(l.dirs) {
				l.dirs[file] = index.Parent(id)
			}
		}
	}
	if old := m.layout.Swap(l); old != nil {
		old.reserved.Release()
	}
	m.expected.Store(&map[cas.Digest]cas.Ref{})
}

func (l *layout) dirOf(file uint32) ondemand.ID {
	if int(file) >= len(l.dirs) {
		return 0
	}
	return l.dirs[file]
}

// guess fetches what a task will probably read after chunk i of a file, while the task uses that. It does not wait.
func (m *Image) guess(file uint32, chunks []chunk, i, run int, missed bool) {
	switch scanning, due := m.guesses.noteRead(chunks[i]); {
	case scanning && (due || missed):
		m.guessNext(func() []cas.Ref { return append(m.neighbors(file), m.following(file, chunks[i+1:])...) })
	case scanning:
	case len(chunks) > 1:
		m.guessNext(func() []cas.Ref {
			return refsOf(chunks[i+1 : min(i+1+min(1+run/chunksPerGuess, maxAhead), len(chunks))])
		})
	case missed:
		m.guessNext(func() []cas.Ref { return m.neighbors(file) })
	}
}

// guessNext replaces a guess that has not begun, because the task has moved on.
func (m *Image) guessNext(list func() []cas.Ref) {
	m.nextGuess.Store(&list)
	select {
	case m.guessed <- struct{}{}:
	default:
	}
}

func (m *Image) runGuesses(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-m.guessed:
		}
		if list := m.nextGuess.Swap(nil); list != nil {
			refs := m.fetcher.lacking((*list)())
			m.guesses.add(refs)
			m.fetchInOrder(refs)
		}
	}
}

func refsOf(chunks []chunk) (refs []cas.Ref) {
	for _, c := range chunks {
		refs = append(refs, c.ref())
	}
	return refs
}

// neighbors returns small files of a file's directory.
func (m *Image) neighbors(file uint32) (refs []cas.Ref) {
	l, left := m.layout.Load(), int64(neighborBytes)
	for distance := uint32(1); distance <= neighborhood; distance++ {
		for _, number := range [...]uint32{file + distance, file - distance} {
			if c, dir := l.files.At(number), l.dirOf(number); dir != 0 && dir == l.dirOf(file) && c.Size <= min(maxNeighbor, left) {
				refs = append(refs, refOf(c))
				left -= c.Size
			}
		}
	}
	return refs
}

// following returns the rest of a file, and then the next files of the archive.
func (m *Image) following(file uint32, rest []chunk) (refs []cas.Ref) {
	l, left := m.layout.Load(), int64(scanBytes)
	getList := func(ref cas.Ref) (object, error) { return m.fetcher.get(m.fetcher.life, ref, func(bool) {}) }
	for last := file + scanFiles; left > 0 && file < last; {
		if len(rest) > 0 {
			refs = append(refs, rest[0].ref())
			left -= rest[0].size
			rest = rest[1:]
			continue
		}
		file++
		if l.dirOf(file) != 0 {
			rest, _ = chunksOf(l.files.At(file), getList) // its read reports a failure
		}
	}
	return refs
}
