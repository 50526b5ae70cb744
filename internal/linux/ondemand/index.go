package ondemand

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"
	"sort"
	"strings"

	"golang.org/x/sys/unix"
)

// The words of a node.
const (
	wordMode = iota
	wordUID
	wordGID
	wordLinks
	wordSeconds
	wordNanoseconds
	wordFlags
	wordFile
	wordLayer
	wordParent
	wordName
	wordFirst
	wordCount
	wordXattrs
	nodeWords
)

const (
	indexMagic = "SKI\x01"
	wordSize   = 4
	headerSize = 4 * wordSize
	nodeSize   = nodeWords * wordSize
	entrySize  = 3 * wordSize
	fileSize   = 40

	flagImplied, flagMerged, flagInherited = 1, 2, 4
)

// ID numbers the nodes of an index. 0 is none.
type ID uint32

// RootID is that of the root directory.
const RootID ID = 1

// ErrBadIndex is the error of ParseIndex.
var ErrBadIndex = errors.New("the image's index is damaged, or has an unknown version")

// Index has the metadata of an image's merged files. It is read in place, so servers share its memory.
type Index struct {
	Files Files

	nodes, entries, text []byte
}

// Files has the contents of all layers, in the order of their archives.
type Files []byte

// Count returns the highest number.
func (f Files) Count() uint32 { return uint32(len(f) / fileSize) }

// At returns the zero value for a number that is 0 or too high.
func (f Files) At(number uint32) Content {
	if number == 0 || number > f.Count() {
		return Content{}
	}
	record := f[int(number-1)*fileSize:]
	return Content{Digest: [32]byte(record), Size: int64(binary.LittleEndian.Uint64(record[32:]))}
}

func word(data []byte, i int) uint32 { return binary.LittleEndian.Uint32(data[i*wordSize:]) }

// ParseIndex checks data, and keeps it.
func ParseIndex(data []byte) (*Index, error) {
	end := len(data) - wordSize
	if end < headerSize || string(data[:wordSize]) != indexMagic || crc32.ChecksumIEEE(data[:end]) != word(data[end:], 0) {
		return nil, ErrBadIndex
	}
	entries := headerSize + int(word(data, 1))*nodeSize
	files := entries + int(word(data, 2))*entrySize
	text := files + int(word(data, 3))*fileSize
	if entries == headerSize || text > end {
		return nil, ErrBadIndex
	}
	x := &Index{nodes: data[headerSize:entries], entries: data[entries:files], Files: data[files:text], text: data[text:end]}
	if !x.consistent() {
		return nil, ErrBadIndex
	}
	return x, nil
}

// consistent reports whether all references stay inside the index, and all parents lead to the root.
func (x *Index) consistent() bool {
	for e := range slices.Chunk(x.entries, entrySize) {
		if id := ID(word(e, 2)); int(word(e, 0))+int(word(e, 1)) > len(x.text) || id < RootID || id > x.Last() {
			return false
		}
	}
	entries := len(x.entries) / entrySize
	for id := RootID; id <= x.Last(); id++ {
		if x.field(id, wordFirst)+x.field(id, wordCount)+2*x.field(id, wordXattrs) > entries {
			return false
		}
		if id != RootID && (x.Parent(id) < RootID || x.Parent(id) >= id || x.field(id, wordName) >= entries) {
			return false
		}
	}
	return x.Parent(RootID) == RootID
}

func (x *Index) node(id ID) []byte { return x.nodes[int(id-RootID)*nodeSize:] }

func (x *Index) field(id ID, i int) int { return int(word(x.node(id), i)) }

func (x *Index) entry(i int) (text []byte, id ID) {
	e := x.entries[i*entrySize:]
	return x.text[word(e, 0):][:word(e, 1)], ID(word(e, 2))
}

func (x *Index) entryText(i int) string {
	text, _ := x.entry(i)
	return string(text)
}

// Last returns the highest ID.
func (x *Index) Last() ID { return ID(len(x.nodes) / nodeSize) }

// Parent returns the directory that has a node's first name.
func (x *Index) Parent(id ID) ID { return ID(x.field(id, wordParent)) }

// Path returns a node's first name, relative to the root.
func (x *Index) Path(id ID) string {
	var names []string
	for ; id != RootID; id = x.Parent(id) {
		names = append(names, x.entryText(x.field(id, wordName)))
	}
	slices.Reverse(names)
	return strings.Join(names, "/")
}

// Attributes returns those of a node.
func (x *Index) Attributes(id ID) Attributes {
	n := x.node(id)
	a := Attributes{Mode: word(n, wordMode), UID: word(n, wordUID), GID: word(n, wordGID), Links: word(n, wordLinks),
		Seconds: int32(word(n, wordSeconds)), Nanoseconds: word(n, wordNanoseconds), File: word(n, wordFile), Layer: word(n, wordLayer),
		Implied: word(n, wordFlags)&flagImplied != 0, Merged: word(n, wordFlags)&flagMerged != 0, Inherited: word(n, wordFlags)&flagInherited != 0}
	first, count := x.field(id, wordFirst), x.field(id, wordCount)
	if a.Is(unix.S_IFLNK) && count > 0 {
		a.Target = x.entryText(first)
	}
	for i := range x.field(id, wordXattrs) {
		if a.Xattrs == nil {
			a.Xattrs = map[string]string{}
		}
		at := first + count + 2*i
		a.Xattrs[x.entryText(at)] = x.entryText(at + 1)
	}
	return a
}

// Child returns entry i of a directory, in the order of their names. After the last, the ID is 0.
func (x *Index) Child(dir ID, i int) (string, ID) {
	if i < 0 || i >= x.field(dir, wordCount) {
		return "", 0
	}
	name, id := x.entry(x.field(dir, wordFirst) + i)
	return string(name), id
}

// Lookup returns 0 if a directory lacks the name.
func (x *Index) Lookup(dir ID, name string) ID {
	first, wanted := x.field(dir, wordFirst), []byte(name)
	i, found := sort.Find(x.field(dir, wordCount), func(i int) int {
		other, _ := x.entry(first + i)
		return bytes.Compare(wanted, other)
	})
	if !found {
		return 0
	}
	_, id := x.entry(first + i)
	return id
}
