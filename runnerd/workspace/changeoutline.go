package workspace

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"skerry.internal/cas"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// outlineLines is how many paths and bulk directories an outline aims for.
	outlineLines = 40
	// generatedLines is how many changes in a generated directory are still listed.
	generatedLines = 5
)

// Tools generate the directories with these names, and those that contain a marker.
var (
	generatedNames   = []string{".git", ".venv", "node_modules", "site-packages", "__pycache__", ".cache"}
	generatedMarkers = []string{"pyvenv.cfg", "conda-meta", "CACHEDIR.TAG"}
)

// outline reduces a diff to a few lines by folding its largest directories.
// Its memory does not grow with the size of the diff.
type outline struct {
	open []*outlineNode // the root, down to the latest path
}

type outlineNode struct {
	path      string
	kind      cas.ChangeKind // zero for a directory that is itself unchanged
	counts    [3]uint32      // created, modified and deleted, with the node itself
	children  []*outlineNode
	lines     int
	generated bool
	folded    bool
}

func newOutline() *outline { return &outline{open: []*outlineNode{{}}} }

// add takes the changes in the order of a walk.
func (o *outline) add(p string, kind cas.ChangeKind) {
	for len(o.open) > 1 && !isBelow(p, o.top().path) {
		o.close()
	}
	for from := len(o.top().path) + 1; ; {
		next := strings.IndexByte(p[from:], '/')
		if next < 0 {
			break
		}
		o.open = append(o.open, &outlineNode{path: p[:from+next]})
		from += next + 1
	}
	n := &outlineNode{path: p, kind: kind, lines: 1}
	n.counts[kindIndex(kind)]++
	o.open = append(o.open, n)
}

func isBelow(p, dir string) bool {
	return len(p) > len(dir) && p[len(dir)] == '/' && strings.HasPrefix(p, dir)
}

func kindIndex(kind cas.ChangeKind) int {
	return slices.Index([]cas.ChangeKind{cas.Created, cas.Modified, cas.Deleted}, kind)
}

func (o *outline) top() *outlineNode { return o.open[len(o.open)-1] }

// close hands the latest path to its directory.
func (o *outline) close() {
	n := o.top()
	o.open = o.open[:len(o.open)-1]
	dir, name := o.top(), path.Base(n.path)
	generated := n.generated || slices.Contains(generatedNames, name)
	if n.shrink(); n.lines > outlineLines || generated && n.counts[0]+n.counts[1]+n.counts[2] > generatedLines {
		n.fold()
	}
	for i, count := range n.counts {
		dir.counts[i] += count
	}
	dir.generated = dir.generated || slices.Contains(generatedMarkers, name)
	// The root cannot be folded, so its files leave space for its directories.
	most := outlineLines
	if dir.path == "" && n.children == nil && !n.folded {
		most /= 2
	}
	switch {
	case dir.folded:
	case len(dir.children) < most:
		dir.children, dir.lines = append(dir.children, n), dir.lines+n.lines
	case dir.path != "":
		dir.fold()
	}
}

func (n *outlineNode) fold() { n.folded, n.children, n.lines = true, nil, 1 }

// shrink folds the longest subdirectories until n fits, if that is possible.
func (n *outlineNode) shrink() {
	for n.lines > outlineLines {
		longest := slices.MaxFunc(n.children, func(a, b *outlineNode) int { return cmp.Compare(a.lines, b.lines) })
		if longest.lines == 1 {
			return
		}
		n.lines -= longest.lines - 1
		longest.fold()
	}
}

// finish returns the folded directories, and the other paths by kindIndex.
func (o *outline) finish() (bulk []*skerryv1.BulkChange, paths [3][]string) {
	for len(o.open) > 1 {
		o.close()
	}
	o.top().shrink()
	var visit func(n *outlineNode)
	visit = func(n *outlineNode) {
		if n.folded {
			bulk = append(bulk, &skerryv1.BulkChange{Directory: Display(n.path), CreatedCount: n.counts[0], ModifiedCount: n.counts[1], DeletedCount: n.counts[2]})
		} else if i := kindIndex(n.kind); i >= 0 {
			paths[i] = append(paths[i], n.path)
		}
		for _, child := range n.children {
			visit(child)
		}
	}
	visit(o.top())
	return bulk, paths
}
