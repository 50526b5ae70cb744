package cas

import (
	"errors"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"skerry.internal/cas/internal/object"
	"skerry.internal/internal/linux/openfile"
)

// Writers describes processes that may write during a snapshot. A changed file
// that is open for writing, or keeps changing, is then listed in
// SnapshotResult.Unstable and keeps the version that Base has, if any.
type Writers struct {
	// Base is the last stable tree, or zero. It must stay reachable during the snapshot.
	Base Digest
	// Active reports whether there are any writers now. It is called concurrently.
	Active func() bool
	// Complete has the inode numbers of files to store even if they are open.
	Complete map[uint64]bool
}

var errBeingWritten = errors.New("the file is open for writing")

func (w *Writers) active() bool { return w != nil && w.Active() }

func (w *Writers) hasOpen(fd int, inode uint64) bool {
	return w.active() && !w.Complete[inode] && openfile.Written(fd)
}

// mayHaveOpen reports whether a file is stored although a writer may have it mapped.
// Further writes to a dirty page change no timestamp.
func (w *Writers) mayHaveOpen(inode uint64) bool { return w != nil && w.Complete[inode] && w.Active() }

// keepStable replaces the entries of d that were being written.
func (w *walker) keepStable(d *dirWork) error {
	if !slices.ContainsFunc(d.entries, func(n node) bool { return n.inFlux }) {
		return nil
	}
	stable, err := w.baseEntries(d)
	if err != nil {
		return err
	}
	d.racy = true // an omitted name must be listed again
	for i := range d.entries {
		n := &d.entries[i]
		if !n.inFlux {
			continue
		}
		if w.unstableTotal++; len(w.unstable) < maxReported {
			w.unstable = append(w.unstable, d.path(n.name))
		}
		x := findEntry(stable, n.name)
		if x == nil || x.Type == TypeDir {
			*n = node{}
			continue
		}
		id := statID{size: x.Size, mode: unix.S_IFREG | x.Mode, mtime: object.Stamp{Sec: x.MTime.Unix(), Nsec: int32(x.MTime.Nanosecond())}}
		if x.Type == TypeSymlink {
			id.mode = unix.S_IFLNK | x.Mode
		}
		*n = nodeOf(x, id)
		n.racy, n.group = true, 0
	}
	return nil
}

// baseEntries lists d as Writers.Base has it.
func (w *walker) baseEntries(d *dirWork) ([]Entry, error) {
	if d.base != nil {
		return d.base.Entries, nil
	}
	digest := w.opt.Writers.Base
	if d.parent != nil {
		above, err := w.baseEntries(d.parent)
		x := findEntry(above, d.ref.name)
		if err != nil || x == nil || x.Type != TypeDir {
			return nil, err
		}
		digest = x.Digest
	}
	if digest.IsZero() {
		return nil, nil
	}
	var err error
	if d.base, err = w.store.readDir(digest); err != nil {
		return nil, err
	}
	return d.base.Entries, nil
}

func findEntry(sorted []Entry, name string) *Entry {
	at, found := slices.BinarySearchFunc(sorted, name, func(x Entry, name string) int { return strings.Compare(x.Name, name) })
	if !found {
		return nil
	}
	return &sorted[at]
}
