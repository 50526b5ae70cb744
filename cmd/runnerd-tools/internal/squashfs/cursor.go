package squashfs

import (
	"encoding/binary"

	"skerry.internal/internal/format/sif"
)

// reference is a position in a table: a block's offset from the table's start, and in the low 16 bits an offset in its content.
type reference uint64

func referenceTo(block uint32, offset uint16) reference {
	return reference(block)<<16 | reference(offset)
}

// cursor reads a table, which is a chain of metadata blocks. After a failure it returns zeros, and err has the cause.
type cursor struct {
	fs *FS
	metadataBlock
	err error
}

type metadataBlock struct {
	content []byte
	// next is the offset of the following block.
	next int64
}

func (f *FS) cursorAt(table int64, at reference) *cursor {
	c := &cursor{fs: f}
	c.metadataBlock, c.err = f.metadataAt(table + int64(at>>16))
	c.bytes(int(uint16(at)))
	return c
}

// entryOf returns a cursor at an entry of a table whose blocks are listed at the offset list.
func (f *FS) entryOf(list int64, index uint32, entrySize int64) *cursor {
	position := int64(index) * entrySize
	start, err := f.offsetAt(list + position/metadataSize*8)
	if err != nil {
		return &cursor{err: err}
	}
	return f.cursorAt(start, reference(position%metadataSize))
}

func (f *FS) offsetAt(offset int64) (int64, error) {
	data, err := f.read(offset, 8)
	if err != nil {
		return 0, err
	}
	return int64(binary.LittleEndian.Uint64(data)), nil
}

func (f *FS) metadataAt(offset int64) (metadataBlock, error) {
	if cached, ok := f.metadata.Get(offset); ok {
		return cached, nil
	}
	head, err := f.read(offset, 2)
	if err != nil {
		return metadataBlock{}, err
	}
	word := binary.LittleEndian.Uint16(head)
	size := int(word &^ plainMetadata)
	content, err := f.block(offset+2, size, word&plainMetadata != 0, metadataSize)
	if err != nil {
		return metadataBlock{}, err
	}
	block := metadataBlock{content: content, next: offset + 2 + int64(size)}
	f.metadata.Add(offset, block)
	return block, nil
}

// bytes returns the next n bytes, which the caller must not change.
func (c *cursor) bytes(n int) []byte {
	if c.err == nil && n <= len(c.content) {
		data := c.content[:n]
		c.content = c.content[n:]
		return data
	}
	data := make([]byte, n)
	for rest := data; len(rest) > 0 && c.err == nil; {
		if len(c.content) == 0 {
			c.metadataBlock, c.err = c.fs.metadataAt(c.next)
		}
		copied := copy(rest, c.content)
		rest, c.content = rest[copied:], c.content[copied:]
	}
	return data
}

func (c *cursor) uint16() uint16 { return binary.LittleEndian.Uint16(c.bytes(2)) }
func (c *cursor) uint32() uint32 { return binary.LittleEndian.Uint32(c.bytes(4)) }
func (c *cursor) uint64() uint64 { return binary.LittleEndian.Uint64(c.bytes(8)) }

// text reads a 32-bit length, and that many bytes.
func (c *cursor) text(what string, limit uint32) string {
	size := c.uint32()
	if size > limit {
		c.fail(sif.Damaged("%s has %d bytes", what, size))
		return ""
	}
	return string(c.bytes(int(size)))
}

// fail keeps the first error.
func (c *cursor) fail(err error) {
	if c.err == nil {
		c.err = err
	}
}
