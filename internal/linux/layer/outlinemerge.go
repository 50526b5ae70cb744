package layer

import (
	"maps"
	"slices"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/ondemand"
)

// MergeOutlines returns what an overlay shows of some layers, the top one first, with the result of Inherit above them.
func MergeOutlines(layers []*Outline) *ondemand.Node {
	m := merger{opaque: map[*ondemand.Node]bool{}}
	var roots []*ondemand.Node
	for _, o := range layers {
		maps.Copy(m.opaque, o.opaque)
		roots = append(roots, o.root)
	}
	return m.merge(roots, impliedDir().Attributes)
}

type merger struct{ opaque map[*ondemand.Node]bool }

// merge joins one directory of several layers.
func (m merger) merge(dirs []*ondemand.Node, a ondemand.Attributes) *ondemand.Node {
	out := &ondemand.Node{Attributes: a, Children: map[string]*ondemand.Node{}}
	out.Links = 2
	out.Merged = len(dirs) > 1 || len(dirs) == 1 && dirs[0].Merged // the directory of an index can stand for several
	for _, dir := range slices.Backward(dirs) {
		maps.Copy(out.Children, dir.Children)
	}
	for name, top := range out.Children {
		switch {
		case top.Is(unix.S_IFCHR):
			delete(out.Children, name)
		case top.Is(unix.S_IFDIR):
			out.Children[name] = m.subdirectory(dirs, name)
			out.Links++
		}
	}
	return out
}

// subdirectory is view.child with inheritor.listed.
func (m merger) subdirectory(parents []*ondemand.Node, name string) *ondemand.Node {
	var dirs []*ondemand.Node
	for _, parent := range parents {
		n := parent.Children[name]
		if n == nil {
			continue
		}
		if !n.Is(unix.S_IFDIR) {
			break
		}
		dirs = append(dirs, n)
	}
	listed := dirs[max(slices.IndexFunc(dirs, func(n *ondemand.Node) bool { return !n.Implied }), 0)]
	if last := slices.IndexFunc(dirs, func(n *ondemand.Node) bool { return m.opaque[n] }); last >= 0 {
		dirs = dirs[:last+1]
	}
	out := m.merge(dirs, listed.Attributes)
	out.Inherited = listed != dirs[0] || listed.Inherited
	return out
}
