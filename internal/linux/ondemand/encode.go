package ondemand

import (
	"encoding/binary"
	"hash/crc32"
	"maps"
	"slices"

	"golang.org/x/sys/unix"
)

// Attributes are the metadata of a file, with the image's ids.
type Attributes struct {
	// Mode includes the file's type.
	Mode, UID, GID, Links uint32
	Seconds               int32
	Nanoseconds           uint32
	// Implied is set for a directory that no layer lists. It has no time of its own.
	Implied bool
	// Merged is set for a directory that several layers have.
	Merged bool
	// Inherited is set for a directory that has the attributes of a lower layer than its highest.
	Inherited bool
	// File numbers the content in the index, from 1. It is 0 if there is none.
	File uint32
	// Layer counts from the top one, which is 0.
	Layer  uint32
	Target string
	Xattrs map[string]string
}

// Is reports whether the file has a type, such as unix.S_IFDIR.
func (a *Attributes) Is(kind uint32) bool { return a.Mode&unix.S_IFMT == kind }

// Node is a file of an image. Hard links share one.
type Node struct {
	Attributes
	Children map[string]*Node
}

// Content identifies a file's bytes in the store.
type Content struct {
	// Digest is that of its chunk list, if the store keeps files of this size in chunks.
	Digest [32]byte
	Size   int64
}

// encoder builds the sections of an index.
type encoder struct {
	nodes   [][nodeWords]uint32
	entries []byte
	text    []byte
	// queue has the sources of nodes, and ids their numbers.
	queue []*Node
	ids   map[*Node]ID
}

// Encode returns the index of a tree. Equal trees give equal bytes. files starts with number 1.
func Encode(root *Node, files []Content) []byte {
	e := &encoder{ids: make(map[*Node]ID, len(files))}
	e.add(root, RootID)
	for i := 0; i < len(e.queue); i++ {
		e.describe(RootID + ID(i))
	}
	out := make([]byte, 0, headerSize+len(e.nodes)*nodeSize+len(e.entries)+len(files)*fileSize+len(e.text)+wordSize)
	out = append(out, indexMagic...)
	out = appendWords(out, uint32(len(e.nodes)), e.nextEntry(), uint32(len(files)))
	for i := range e.nodes {
		out = appendWords(out, e.nodes[i][:]...)
	}
	out = append(out, e.entries...)
	for _, f := range files {
		out = append(out, f.Digest[:]...)
		out = binary.LittleEndian.AppendUint64(out, uint64(f.Size))
	}
	out = append(out, e.text...)
	return appendWords(out, crc32.ChecksumIEEE(out))
}

// add numbers a node. The next entry must be its name.
func (e *encoder) add(n *Node, parent ID) ID {
	if id, ok := e.ids[n]; ok {
		return id
	}
	var flags uint32
	if n.Implied {
		flags |= flagImplied
	}
	if n.Merged {
		flags |= flagMerged
	}
	if n.Inherited {
		flags |= flagInherited
	}
	e.queue = append(e.queue, n)
	e.nodes = append(e.nodes, [nodeWords]uint32{wordMode: n.Mode, wordUID: n.UID, wordGID: n.GID, wordLinks: n.Links,
		wordSeconds: uint32(n.Seconds), wordNanoseconds: n.Nanoseconds, wordFlags: flags, wordFile: n.File, wordLayer: n.Layer,
		wordParent: uint32(parent), wordName: e.nextEntry()})
	e.ids[n] = ID(len(e.nodes))
	return e.ids[n]
}

// describe writes a node's entries: its children or its target, and then its extended attributes.
func (e *encoder) describe(id ID) {
	n, first := e.queue[id-RootID], e.nextEntry()
	for _, name := range slices.Sorted(maps.Keys(n.Children)) {
		child := e.add(n.Children[name], id)
		e.entry(name, child)
	}
	if n.Is(unix.S_IFLNK) {
		e.entry(n.Target, id)
	}
	words := &e.nodes[id-RootID]
	words[wordFirst], words[wordCount], words[wordXattrs] = first, e.nextEntry()-first, uint32(len(n.Xattrs))
	for _, name := range slices.Sorted(maps.Keys(n.Xattrs)) {
		e.entry(name, id)
		e.entry(n.Xattrs[name], id)
	}
}

func (e *encoder) nextEntry() uint32 { return uint32(len(e.entries) / entrySize) }

func (e *encoder) entry(text string, id ID) {
	e.entries = appendWords(e.entries, uint32(len(e.text)), uint32(len(text)), uint32(id))
	e.text = append(e.text, text...)
}

func appendWords(to []byte, words ...uint32) []byte {
	for _, w := range words {
		to = binary.LittleEndian.AppendUint32(to, w)
	}
	return to
}
