package layer

import (
	"context"
	"errors"
	"maps"

	"golang.org/x/sys/unix"
)

// Inherit makes a layer in the new directory dir that belongs on top of lower. It gives each implied
// directory the owner, mode and attributes that it has further down, and is empty if none differs.
// Unpack cannot do that, because images with different lower layers share its result.
func (h Host) Inherit(ctx context.Context, dir string, lower []string) (Size, error) {
	if err := h.mkdir(dir, 0o755); err != nil {
		return Size{}, err
	}
	return job{Op: opInherit, Root: Root{Host: h, Dir: dir, Lower: lower}}.run(ctx, nil, nil)
}

// inheritor writes that layer into the helper's root directory.
type inheritor struct {
	owners  owners
	implied map[*source]impliedSet
	size    Size
}

func (j job) inherit() (Size, error) {
	lower, err := openLower(j.Root.Lower)
	if err != nil {
		return Size{}, err
	}
	in := inheritor{owners: j.Owners, implied: map[*source]impliedSet{}}
	for i, dir := range j.Root.Lower {
		if in.implied[lower[i].source], err = readImplied(dir); err != nil {
			return Size{}, at(impliedSuffix, err)
		}
	}
	if err := confine(j.Root.Dir); err != nil {
		return Size{}, err
	}
	err = in.walk("", lower)
	return in.size, err
}

// walk visits only the directories that several layers have.
func (in *inheritor) walk(prefix string, v view) error {
	if len(v) < 2 {
		return nil
	}
	entries, err := v[:len(v)-1].entries()
	if err != nil {
		return at(prefix, err)
	}
	for _, e := range entries {
		if name := prefix + "/" + e.name; e.kind.IsDir() && len(name) < unix.PathMax {
			if err := in.directory(name, e, v); err != nil {
				return err
			}
		}
	}
	return nil
}

// directory keeps a directory if it differs from the top layer's, or leads to one that does.
func (in *inheritor) directory(name string, top entry, parent view) error {
	a, differs, err := in.attributes(name, top, parent)
	if err != nil {
		return at(name, err)
	}
	sub, err := parent.child(top.name, nil)
	if err != nil {
		return at(name, err)
	}
	defer sub.close()
	if err := unix.Mkdir(name, 0o700); err != nil {
		return at(name, err)
	}
	before := in.size
	if err := in.walk(name, sub); err != nil {
		return err
	}
	if !differs && in.size == before {
		return at(name, unix.Rmdir(name))
	}
	in.size.Inodes++
	if err := in.owners.applyDir(name, a); err != nil {
		return at(name, err)
	}
	return at(name, setTime(name, a.mtime))
}

func (in *inheritor) attributes(name string, top entry, parent view) (_ attributes, differs bool, _ error) {
	own, err := top.open(in.owners)
	if err != nil {
		return attributes{}, false, err
	}
	own.close()
	listed, err := in.listed(name, top, parent).open(in.owners)
	listed.close()
	return listed.attributes, listed.uid != own.uid || listed.gid != own.gid || listed.mode != own.mode || !maps.Equal(listed.xattrs, own.xattrs), err
}

// listed returns the directory in the highest layer that lists it. It returns top if there is
// none above a whiteout or another kind of file.
func (in *inheritor) listed(name string, top entry, parent view) entry {
	for _, d := range parent {
		e := entry{in: d, name: top.name, kind: top.kind}
		switch st, err := e.stat(); {
		case errors.Is(err, unix.ENOENT) && !d.has(whiteoutPrefix+e.name):
		case err != nil || st.Mode&unix.S_IFMT != unix.S_IFDIR:
			return top
		case !in.implied[d.source].has(name):
			return e
		}
	}
	return top
}
