package squashfs

import (
	"io"

	"skerry.internal/internal/format/sif"
)

// hole is the content of a block that is not stored.
var hole [maxBlockSize]byte

// content reads a regular file.
type content struct {
	file   *File
	sizes  cursor
	offset int64
	// left counts the bytes after those in pending.
	left    int64
	pending []byte
}

// Open returns the content of a regular file. Other files are empty.
func (file *File) Open() io.Reader {
	return &content{file: file, sizes: file.blockSizes, offset: file.start, left: file.Size}
}

func (c *content) Read(p []byte) (int, error) {
	if len(c.pending) == 0 {
		if c.left == 0 {
			return 0, io.EOF
		}
		next, err := c.nextBlock()
		if err != nil {
			return 0, err
		}
		c.pending = next
		c.left -= int64(len(next))
	}
	n := copy(p, c.pending)
	c.pending = c.pending[n:]
	return n, nil
}

func (c *content) nextBlock() ([]byte, error) {
	f := c.file.fs
	want := min(c.left, int64(f.super.BlockSize))
	if want < int64(f.super.BlockSize) && c.file.fragment != absent {
		return f.tail(c.file.fragment, int64(c.file.fragmentOffset), want)
	}
	size := c.sizes.uint32()
	if size == 0 || c.sizes.err != nil {
		return hole[:want], c.sizes.err
	}
	block, err := f.dataBlock(c.offset, size)
	c.offset += int64(size &^ plainData)
	if err == nil && int64(len(block)) != want {
		err = sif.Damaged("a block has %d bytes instead of %d", len(block), want)
	}
	return block, err
}

// tail returns a part of a fragment, which is a block with the ends of several files.
func (f *FS) tail(index uint32, offset, size int64) ([]byte, error) {
	fragment, err := f.fragment(index)
	if err != nil {
		return nil, err
	}
	if offset+size > int64(len(fragment)) {
		return nil, sif.Damaged("a file ends outside its fragment")
	}
	return fragment[offset : offset+size], nil
}

func (f *FS) fragment(index uint32) ([]byte, error) {
	if cached, ok := f.fragments.Get(index); ok {
		return cached, nil
	}
	entry := f.entryOf(f.super.FragmentTable, index, 16)
	start, size := int64(entry.uint64()), entry.uint32()
	if entry.err != nil {
		return nil, entry.err
	}
	block, err := f.dataBlock(start, size)
	if err == nil {
		f.fragments.Add(index, block)
	}
	return block, err
}
