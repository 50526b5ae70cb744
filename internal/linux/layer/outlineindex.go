package layer

import (
	"fmt"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/ondemand"
)

// OutlineOfIndex returns an outline that stands for all layers of an index in MergeOutlines. It belongs below
// so many further layers, which have so many files. budget is as in ReadOutline. Its Size has the bytes of those layers, and no inodes.
func OutlineOfIndex(index *ondemand.Index, layers, files uint32, budget *atomic.Int64) (*Outline, error) {
	o := &Outline{budget: budget}
	nodes := make([]*ondemand.Node, index.Last()+1)
	for id := ondemand.RootID; id <= index.Last(); id++ {
		n := &ondemand.Node{Attributes: index.Attributes(id)}
		n.Layer += layers
		if n.File != 0 {
			n.File += files
		}
		nodes[id] = n
		text := len(n.Target)
		for name, value := range n.Xattrs {
			text += len(name) + len(value)
		}
		if err := o.count(text); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrNeedsUnpacking, err)
		}
	}
	for id := ondemand.RootID; id <= index.Last(); id++ {
		n := nodes[id]
		if !n.Is(unix.S_IFDIR) {
			continue
		}
		n.Children = map[string]*ondemand.Node{}
		for i := 0; ; i++ {
			name, child := index.Child(id, i)
			if child == 0 {
				break
			}
			n.Children[name] = nodes[child]
			budget.Add(-int64(len(name)))
		}
	}
	o.root, o.Size = nodes[ondemand.RootID], Size{}
	for n := range index.Files.Count() {
		o.Size.Bytes += index.Files.At(n + 1).Size
	}
	return o, nil
}
