package ondemand

import (
	"bytes"
	"slices"

	"golang.org/x/sys/unix"
)

// SameFiles reports whether two valid indexes show the same files. They can differ in the layer of a
// directory, which nothing reads, and which an extended index cannot know.
func SameFiles(a, b []byte) bool {
	a, b = withoutLayersOfDirs(a), withoutLayersOfDirs(b)
	return a != nil && bytes.Equal(a, b)
}

// withoutLayersOfDirs returns nil for an invalid index.
func withoutLayersOfDirs(data []byte) []byte {
	data = slices.Clone(data)
	x, err := ParseIndex(data)
	if err != nil {
		return nil
	}
	for node := range slices.Chunk(x.nodes, nodeSize) {
		if word(node, wordMode)&unix.S_IFMT == unix.S_IFDIR {
			clear(node[wordLayer*wordSize:][:wordSize])
		}
	}
	return data[:len(data)-wordSize] // without the checksum
}
