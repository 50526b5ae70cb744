package workspaces

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
)

// tree has "dir", "file CONTENT" or "link TARGET" for each path of a place.
type tree map[string]string

func within(p, dir string) bool { return p == dir || strings.HasPrefix(p, dir+"/") }

func (t tree) below(dir string) tree {
	part := maps.Clone(t)
	maps.DeleteFunc(part, func(p, _ string) bool { return !within(p, dir) })
	return part
}

func (t tree) isLeaf(p string) bool { return t[p] != "" && t[p] != "dir" }

// reaches reports whether nothing but directories is above p.
func (t tree) reaches(p string) bool {
	return p == "." || !t.isLeaf(path.Dir(p)) && t.reaches(path.Dir(p))
}

// like reports whether shared has every entry of t.
func (t tree) like(shared tree) bool {
	for p, v := range t {
		if shared[p] != v {
			return false
		}
	}
	return true
}

func pathsOf(trees ...tree) []string {
	all := tree{}
	for _, t := range trees {
		maps.Copy(all, t)
	}
	return slices.Sorted(maps.Keys(all))
}

// modelCopy is one copy of top, with both sides before it.
type modelCopy struct {
	top                             string
	upload, mcp                     bool
	deletes, overwrites, reverts    bool
	source, dest, shared, destAfter tree
}

// verdict is what the manual's table promises for one path.
type verdict struct {
	want string
	// named must be in the output, fails must fail the copy, and restorable must come with a command or a backup.
	named, fails, restorable bool
}

func (c modelCopy) skips(p string) bool {
	return c.mcp && !c.upload && strings.HasPrefix(c.source[p], "link")
}

func (c modelCopy) recorded(p string) bool {
	return p != "." && (c.shared[path.Dir(p)] == "dir" || c.recorded(path.Dir(p)))
}

// clash returns the path at or above p where one side has a directory, and the other a file or link.
func (c modelCopy) clash(p string) string {
	for ; within(p, c.top); p = path.Dir(p) {
		if c.source[p] == "dir" && c.dest.isLeaf(p) || c.source.isLeaf(p) && c.dest[p] == "dir" {
			return p
		}
	}
	return ""
}

// expect is about a path at which at least one side has a file or link.
func (c modelCopy) expect(p string) verdict {
	from, to := c.source[p], c.dest[p]
	sourceChanged, destChanged := from != c.shared[p], to != c.shared[p]
	at := c.clash(p)
	switch {
	case from == to, c.skips(p), c.skips(at), at == "" && from == "" && !c.deletes:
		return verdict{want: to}
	case at != "":
		incoming := c.source.below(at)
		maps.DeleteFunc(incoming, func(p, _ string) bool { return c.skips(p) })
		sourceChanged, destChanged = !incoming.like(c.shared), !c.dest.below(at).like(c.shared)
		if len(c.dest.below(at)) > 1 && !c.deletes && (sourceChanged || c.reverts) {
			return verdict{want: to, named: true, fails: true}
		}
	case to == "" && sourceChanged:
		destChanged = false // nothing can be lost
	case from == "" && c.upload && c.shared[p] != "":
		sourceChanged = false // a deletion yields to an edit
	case from == "" && !c.recorded(p):
		sourceChanged = true
	}
	switch {
	case !destChanged:
		return verdict{want: from}
	case c.reverts, sourceChanged && c.overwrites:
		return verdict{want: from, restorable: c.dest.isLeaf(p) && to != c.shared[p]}
	}
	return verdict{want: to, named: true, fails: sourceChanged}
}

// forget applies what a copy learns before it compares.
func (c modelCopy) forget() {
	fresh := c.dest[c.top] == "" || c.dest[c.top] == "dir" && len(c.dest.below(c.top)) == 1
	maps.DeleteFunc(c.shared, func(p, _ string) bool {
		return within(p, c.top) && (fresh || c.source[p] == "" && c.dest[p] == "")
	})
}

// remember records what both sides have in common after the copy.
func (c modelCopy) remember() {
	for _, p := range pathsOf(c.source, c.dest, c.shared) {
		if !within(p, c.top) || c.skips(p) || c.source[p] != c.destAfter[p] {
			continue
		}
		c.shared[p] = c.source[p]
		if c.source[p] == "" {
			delete(c.shared, p)
		}
	}
}

func (c modelCopy) String() string {
	return fmt.Sprintf("source %v\ndest   %v\nshared %v\nafter  %v", c.source, c.dest, c.shared, c.destAfter)
}
