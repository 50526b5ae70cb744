package depfile

// ranges is a set of ranges of Python. Bit i is for the range that begins at markers.starts()[i].
type ranges [2]uint64

var everywhere = ranges{^uint64(0), ^uint64(0)}

func (a ranges) and(b ranges) ranges     { return ranges{a[0] & b[0], a[1] & b[1]} }
func (a ranges) or(b ranges) ranges      { return ranges{a[0] | b[0], a[1] | b[1]} }
func (a ranges) without(b ranges) ranges { return ranges{a[0] &^ b[0], a[1] &^ b[1]} }
func (a ranges) empty() bool             { return a == ranges{} }
func (a ranges) has(i int) bool          { return a[i/64]>>(i%64)&1 == 1 }

// rangesWhere returns the ranges whose first version passes a test.
func rangesWhere(starts []python, test func(python) bool) (out ranges) {
	for i, v := range starts {
		if test(v) {
			out[i/64] |= 1 << (i % 64)
		}
	}
	return out
}

func allRanges(starts []python) ranges {
	return rangesWhere(starts, func(python) bool { return true })
}

// list reports for each of n ranges whether it is in the set.
func (a ranges) list(n int) []bool {
	out := make([]bool, n)
	for i := range out {
		out[i] = a.has(i)
	}
	return out
}

// walk is a breadth-first search of a lock's graph, for all ranges of Python together.
// It follows the edges of a node again only for ranges in which it had not reached the node.
type walk[Node comparable, Edge any] struct {
	reached map[Node]ranges
	queue   []pendingEdges[Edge]
}

type pendingEdges[Edge any] struct {
	edges []Edge
	in    ranges
}

func newWalk[Node comparable, Edge any](roots []Edge, in ranges) *walk[Node, Edge] {
	return &walk[Node, Edge]{reached: map[Node]ranges{}, queue: []pendingEdges[Edge]{{roots, in}}}
}

// reach notes that a node is needed in some ranges.
func (w *walk[Node, Edge]) reach(node Node, edges []Edge, in ranges) {
	added := in.without(w.reached[node])
	if added.empty() {
		return
	}
	w.reached[node] = w.reached[node].or(added)
	if len(edges) > 0 {
		w.queue = append(w.queue, pendingEdges[Edge]{edges, added})
	}
}

// run calls follow for each edge of the roots, and of the nodes that follow reaches.
func (w *walk[Node, Edge]) run(follow func(e Edge, in ranges) error) error {
	for len(w.queue) > 0 {
		next := w.queue[0]
		w.queue = w.queue[1:]
		for _, e := range next.edges {
			if err := follow(e, next.in); err != nil {
				return err
			}
		}
	}
	return nil
}
