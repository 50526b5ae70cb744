package imagefiles

import (
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/layer"
	"skerry.internal/internal/linux/ondemand"
)

// tree is an index with one sandbox's owners and mount points. It does not change once it is served.
type tree struct {
	spec    *ondemand.Spec
	index   *ondemand.Index
	mounted ondemand.Mounted
	// made stands for the time of unpacking.
	made time.Time
	// added has the nodes after the index's last, and edited all entries of the directories that differ from it.
	added  []addedNode
	edited map[ondemand.ID][]entry
}

type addedNode struct {
	mode   uint32
	parent ondemand.ID
}

type entry struct {
	name string
	id   ondemand.ID
}

func newTree(spec *ondemand.Spec, index *ondemand.Index, made time.Time) *tree {
	t := &tree{spec: spec, index: index, made: made, edited: map[ondemand.ID][]entry{}}
	if spec.Flat != nil {
		_ = layer.AddMountPoints(t, *spec.Flat) // the sandbox then fails to mount there
	}
	return t
}

// unpacked returns the attributes that the layer helper would see. The mount points are its own.
func (t *tree) unpacked(id ondemand.ID) ondemand.Attributes {
	if id <= t.index.Last() {
		a := t.index.Attributes(id)
		layer.AsUnpacked(&a, t.spec, t.mounted)
		return a
	}
	a := ondemand.Attributes{Mode: t.added[id-t.index.Last()-1].mode, Links: 1, Implied: true}
	if parent := t.unpacked(t.parent(id)); parent.Mode&unix.S_ISGID != 0 {
		a.GID = parent.GID
		if a.Is(unix.S_IFDIR) {
			a.Mode |= unix.S_ISGID
		}
	}
	return a
}

func (t *tree) attributes(id ondemand.ID) ondemand.Attributes {
	a := t.unpacked(id)
	if t.spec.Flat != nil && t.spec.Owners.UID == 0 { // the sandbox of an ordinary user has only that user's ids
		a.UID, a.GID = ownOrNobody(a.UID, t.mounted.UID), ownOrNobody(a.GID, t.mounted.GID)
	}
	if entries, ok := t.edited[id]; ok {
		a.Links = 2
		for _, e := range entries {
			if t.kind(e.id) == unix.S_IFDIR {
				a.Links++
			}
		}
	}
	return a
}

func ownOrNobody(id, own uint32) uint32 {
	const nobody = 65534
	if id == 0 {
		return own
	}
	return nobody
}

// kind returns the type of a node, or 0 for none.
func (t *tree) kind(id ondemand.ID) uint32 {
	switch {
	case id == 0:
		return 0
	case id <= t.index.Last():
		return t.index.Attributes(id).Mode & unix.S_IFMT
	}
	return t.added[id-t.index.Last()-1].mode & unix.S_IFMT
}

func (t *tree) parent(dir ondemand.ID) ondemand.ID {
	if dir <= t.index.Last() {
		return t.index.Parent(dir)
	}
	return t.added[dir-t.index.Last()-1].parent
}

// child is Index.Child.
func (t *tree) child(dir ondemand.ID, i int) (e entry) {
	if entries, ok := t.edited[dir]; !ok {
		e.name, e.id = t.index.Child(dir, i)
	} else if i >= 0 && i < len(entries) {
		e = entries[i]
	}
	return e
}

// lookup is Index.Lookup.
func (t *tree) lookup(dir ondemand.ID, name string) ondemand.ID {
	entries, ok := t.edited[dir]
	if !ok {
		return t.index.Lookup(dir, name)
	}
	return t.child(dir, slices.IndexFunc(entries, func(e entry) bool { return e.name == name })).id
}

// find returns the node at a path from dir, or 0. It follows up to *links links, but not one at the path's end.
func (t *tree) find(dir ondemand.ID, name string, links *int) ondemand.ID {
	at := dir
	if path.IsAbs(name) {
		at = ondemand.RootID
	}
	for part := range strings.FieldsFuncSeq(name, func(r rune) bool { return r == '/' }) {
		if t.kind(at) == unix.S_IFLNK && *links > 0 {
			*links--
			at = t.find(dir, t.index.Attributes(at).Target+"/.", links)
		}
		if t.kind(at) != unix.S_IFDIR {
			return 0
		}
		dir = at
		if part == ".." {
			at = t.parent(dir)
		} else if part != "." {
			at = t.lookup(dir, part)
		}
	}
	return at
}

func (t *tree) lstat(name string) ondemand.ID {
	links := 40 // as in Linux
	return t.find(ondemand.RootID, name, &links)
}

// Lstat implements layer.FlatTree.
func (t *tree) Lstat(name string) (kind uint32, target string) {
	id := t.lstat(name)
	if t.kind(id) == unix.S_IFLNK {
		target = t.index.Attributes(id).Target
	}
	return t.kind(id), target
}

// Remove implements layer.FlatTree.
func (t *tree) Remove(name string) error {
	dir := t.lstat(path.Dir(name) + "/.")
	t.edited[dir] = slices.DeleteFunc(t.entries(dir), func(e entry) bool { return e.name == path.Base(name) })
	return nil
}

// Create implements layer.FlatTree.
func (t *tree) Create(name string, mode uint32) error {
	dir := t.lstat(path.Dir(name) + "/.")
	if dir == 0 {
		return unix.ENOENT
	}
	t.added = append(t.added, addedNode{mode, dir})
	id := t.index.Last() + ondemand.ID(len(t.added))
	if t.kind(id) == unix.S_IFDIR {
		t.edited[id] = nil
	}
	t.edited[dir] = append([]entry{{path.Base(name), id}}, t.entries(dir)...)
	return nil
}

func (t *tree) entries(dir ondemand.ID) (all []entry) {
	for i := 0; t.child(dir, i).id != 0; i++ {
		all = append(all, t.child(dir, i))
	}
	return all
}
