package cas

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strings"

	"skerry.internal/cas/internal/object"
)

// compactFrom is the number of entries from which a tracked tree is kept compact.
const compactFrom = 20_000

// compactFiles holds a directory's ordinary files in about a third of the memory of
// nodes. Each has its name, a NUL, its digest, and its numbers as differences from
// the previous file's. The encoding never leaves memory.
type compactFiles struct {
	count int
	data  []byte
}

type fileNumbers [11]int64

func (n *node) ordinary() bool {
	return n.id.isRegular() && n.skip == 0 && n.file == nil && n.attrs == nil && !n.droppedBits()
}

func (n *node) numbers() fileNumbers {
	id, racy := &n.id, int64(0)
	if n.racy {
		racy = 1
	}
	return fileNumbers{int64(id.dev), int64(id.ino), id.size, id.mtime.Sec, int64(id.mtime.Nsec), id.ctime.Sec, int64(id.ctime.Nsec),
		int64(id.mode), int64(id.nlink), int64(n.group), racy}
}

func (n *node) setNumbers(v *fileNumbers) {
	n.id = statID{dev: uint64(v[0]), ino: uint64(v[1]), size: v[2], mtime: object.Stamp{Sec: v[3], Nsec: int32(v[4])},
		ctime: object.Stamp{Sec: v[5], Nsec: int32(v[6])}, mode: uint32(v[7]), nlink: uint32(v[8])}
	n.group, n.racy = uint64(v[9]), v[10] != 0
}

// compacted returns n with its ordinary files moved from entries to compact.
func (n *dirNode) compacted() *dirNode {
	if n.compact.count > 0 {
		return n
	}
	out, data := *n, make([]byte, 0, 64*len(n.entries))
	out.entries = nil
	var last fileNumbers
	for i := range n.entries {
		x := &n.entries[i]
		if !x.ordinary() {
			out.entries = append(out.entries, *x)
			continue
		}
		data = append(append(append(data, x.name...), 0), x.digest.sum[:]...)
		for j, v := range x.numbers() {
			data, last[j] = binary.AppendVarint(data, v-last[j]), v
		}
		out.compact.count++
	}
	if out.compact.count == 0 {
		return n
	}
	out.compact.data = bytes.Clone(data)
	return &out
}

func (n *dirNode) len() int { return len(n.entries) + n.compact.count }

// list returns all entries, sorted. The caller must not change them.
func (n *dirNode) list() []node {
	if n.compact.count == 0 {
		return n.entries
	}
	all, others := make([]node, 0, n.len()), n.entries
	var numbers fileNumbers
	for data := n.compact.data; len(data) > 0; {
		name, rest, _ := bytes.Cut(data, []byte{0})
		x := node{name: string(name)}
		data = rest[copy(x.digest.sum[:], rest):]
		for j := range numbers {
			delta, size := binary.Varint(data)
			numbers[j], data = numbers[j]+delta, data[size:]
		}
		x.setNumbers(&numbers)
		for len(others) > 0 && others[0].name < x.name {
			all, others = append(all, others[0]), others[1:]
		}
		all = append(all, x)
	}
	return append(all, others...)
}

// expanded returns the tree with every directory's names in entries. n may be nil.
func (n *dirNode) expanded() *dirNode {
	if n == nil {
		return nil
	}
	entries, copied := n.list(), n.compact.count > 0
	for i := range entries {
		if sub := entries[i].dir.expanded(); sub != entries[i].dir {
			if !copied {
				entries, copied = slices.Clone(entries), true
			}
			entries[i].dir = sub
		}
	}
	if !copied {
		return n
	}
	out := *n
	out.entries, out.compact = entries, compactFiles{}
	return &out
}

// subdir returns the subdirectory called name, or nil. n may be nil.
func (n *dirNode) subdir(name string) *dirNode {
	if n == nil {
		return nil
	}
	at, found := slices.BinarySearchFunc(n.entries, name, func(x node, name string) int { return strings.Compare(x.name, name) })
	if !found {
		return nil
	}
	return n.entries[at].dir
}
