package cas

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"skerry.internal/cas/internal/object"
	"skerry.internal/cas/internal/packfile"
	"skerry.internal/cas/internal/packindex"
)

// marker finds what is needed among the objects of some index runs. It keeps
// one byte an object.
type marker struct {
	store *Store
	stop  func() error
	runs  []*packindex.Run
	marks [][]role        // for each run, as what each entry is needed
	newer map[Digest]role // likewise, of metadata written since the runs were taken
	stack []freshTouch
	lack  *LackError          // what is needed, names others and is not there; the first of them
	blobs map[Digest]struct{} // contents that are needed and not there

	touching bool // what is needed was only touched, so it may be anything
}

func newMarker(s *Store, runs []*packindex.Run, stop func() error) *marker {
	m := &marker{store: s, stop: stop, runs: runs, marks: make([][]role, len(runs)), newer: make(map[Digest]role), blobs: make(map[Digest]struct{})}
	for i, r := range runs {
		m.marks[i] = make([]role, r.Count)
	}
	return m
}

// mark notes that d is needed as r, and reports whether that is news. Of
// several records of one object the newest is kept. What is indexed but in none
// of the runs was written since and is not in question, but what it names may
// be: its writer's session may have ended, and its touches with it, just before
// the touches were looked at. What is not indexed at all is lacking.
func (m *marker) mark(d Digest, r role) bool {
	for i := len(m.runs) - 1; i >= 0; i-- {
		if j, ok := m.runs[i].Search(d.sum); ok {
			news := m.marks[i][j]&r == 0
			m.marks[i][j] |= r
			return news
		}
	}
	switch {
	case m.newer[d]&r != 0:
		return false
	case !m.store.index.Has(d.sum):
		m.lacks(d, r)
		return false
	case r == roleBlob:
		return false
	}
	m.newer[d] |= r
	return true
}

// lacks notes that what is needed is not there. Had it been taken for naming
// nothing, what it names would go for good, though its pack may come back. What
// was only touched need not have been there ever.
func (m *marker) lacks(d Digest, r role) {
	switch {
	case m.touching:
	case r == roleBlob:
		m.blobs[d] = struct{}{}
	case m.lack == nil:
		m.lack = &LackError{Digest: d, What: r.String()}
	}
}

// lacking returns what was found to be lacking, as needed by another object or,
// with a zero digest, by a root, and forgets it.
func (m *marker) lacking(by Digest) error {
	lack := m.lack
	m.lack = nil
	if err := m.store.index.Failed(); err != nil || lack == nil {
		return err // of a failed index the answer was none
	}
	lack.By = by
	return lack
}

// need marks d as r and everything that it names.
func (m *marker) need(d Digest, r role) error {
	m.push(d, r)
	if err := m.lacking(Digest{}); err != nil {
		return err
	}
	return m.drain()
}

// drain follows what was pushed. After an error the rest is still to be done.
func (m *marker) drain() error {
	for len(m.stack) > 0 {
		x := m.stack[len(m.stack)-1]
		m.stack = m.stack[:len(m.stack)-1]
		if err := m.stop(); err != nil {
			return err
		}
		if err := m.follow(x); err != nil {
			return fmt.Errorf("%s: %w", x.d, err)
		}
		if err := m.lacking(x.d); err != nil {
			return err
		}
	}
	return nil
}

func (m *marker) push(d Digest, r role) {
	if m.mark(d, r) && r != roleBlob {
		m.stack = append(m.stack, freshTouch{d, r})
	}
}

// follow pushes what an object names. Good bytes that are no object of that
// kind name nothing: anybody may ask for a file's digest as if it were a
// directory's, and must not keep collections from working with it.
func (m *marker) follow(x freshTouch) error {
	err := m.store.named(x, m.push)
	var bad *CorruptError
	unlike := (errors.Is(err, ErrCorrupt) || errors.Is(err, ErrInvalid) || errors.Is(err, ErrVersion)) && !errors.As(err, &bad)
	if unlike && (m.touching || !errors.Is(err, ErrVersion)) {
		m.store.log.Debug("object is not what somebody took it for, and names nothing", "digest", x.d, "error", err)
		return nil
	}
	return err
}

// named calls push for each object that x names, with the role that it has there.
func (s *Store) named(x freshTouch, push func(Digest, role)) error {
	switch x.role {
	case roleDir:
		dir, err := s.readDir(x.d)
		if err != nil {
			return err
		}
		for i := range dir.Entries {
			dir.Entries[i].named(push)
		}
	case roleList:
		list, err := s.readChunkList(x.d)
		if err != nil {
			return err
		}
		for _, c := range list.Chunks {
			push(Digest{c.Digest}, roleBlob)
		}
	case roleCommit:
		c, err := s.readCommit(x.d)
		if err != nil {
			return err
		}
		push(c.Tree, roleDir)
	}
	return nil
}

func (x *Entry) named(push func(Digest, role)) {
	switch {
	case x.Type == TypeDir:
		push(x.Digest, roleDir)
	case x.Type == TypeFile && !x.Chunks.IsZero():
		push(x.Chunks, roleList)
	case x.Type == TypeFile && x.Size > 0:
		push(x.Digest, roleBlob)
	}
}

// history marks up to keep commits of a head, all if keep is 0, and returns
// the last one when its parent is left out.
func (m *marker) history(d Digest, keep int, uncounted func(Commit) bool, shallow map[Digest]bool) (cut Digest, err error) {
	var child Digest
	for n := 0; !d.IsZero(); {
		c, err := m.store.readCommit(d)
		if errors.Is(err, ErrNotFound) {
			m.lacks(d, roleCommit)
			return Digest{}, m.lacking(child)
		}
		if err == nil {
			err = m.need(d, roleCommit)
		}
		if err != nil {
			return Digest{}, fmt.Errorf("commit %s: %w", d, err)
		}
		if uncounted == nil || !uncounted(c) {
			n++
		}
		enough := keep > 0 && n == keep
		if !c.Parent.IsZero() && (enough || shallow[d]) {
			return d, nil
		}
		child, d = d, c.Parent
	}
	return Digest{}, nil
}

// young keeps the records of a run whose packs are not in question, and what
// they name elsewhere.
func (m *marker) young(i int, before uint64) error {
	run := m.runs[i]
	if run.Last <= before {
		return nil
	}
	var list []int
	for j := range run.Count {
		if run.PackOf(j) > before && !run.IsDead(j) {
			m.marks[i][j] |= roleBlob
			list = append(list, j)
		}
	}
	run.ByPlace(list)
	for len(list) > 0 {
		pack, n := run.PackOf(list[0]), 1
		for n < len(list) && run.PackOf(list[n]) == pack {
			n++
		}
		if err := m.youngPack(run, pack, list[:n]); err != nil {
			return err
		}
		list = list[n:]
	}
	return nil
}

// youngPack looks at the kinds of a pack's records and follows those that name
// others. What they lack keeps no collection from working: no root needs it, and
// whoever is going to keep such a tree is told that it is not whole.
func (m *marker) youngPack(run *packindex.Run, pack uint64, list []int) error {
	f, err := os.Open(filepath.Join(m.store.packDir(), packfile.Name(pack)))
	if errors.Is(err, os.ErrNotExist) {
		m.store.log.Warn("pack is missing", "pack", packfile.Name(pack))
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	head := make([]byte, object.RecordHeaderSize)
	for _, j := range list {
		e := run.Entry(j)
		if _, err := f.ReadAt(head, e.Loc.Off); errors.Is(err, io.EOF) || packfile.Unreadable(err) {
			continue // damaged: it is kept as it is
		} else if err != nil {
			return err
		}
		h, err := object.ParseRecordHeader(head)
		if err != nil || h.Kind == object.Kind(KindBlob) {
			continue
		}
		err = m.need(Digest{e.Digest}, roleOf(Kind(h.Kind)))
		for errors.Is(err, ErrCorrupt) {
			m.store.log.Warn("object that is damaged or lacks others is kept as it is", "digest", e.Digest, "error", err)
			err = m.drain() // what else it names is whole as ever
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// touched marks what writers touched.
func (m *marker) touched(list []freshTouch) error {
	m.touching = true
	defer func() { m.touching = false }()
	for _, x := range list {
		if err := m.need(x.d, x.role); err != nil {
			return err
		}
	}
	return nil
}
