// Package squashfs reads version 4 of the squashfs format, as Linux's Documentation/filesystems/squashfs.rst
// describes it. The file is untrusted: no allocation follows from a number in it without a limit.
//
// The Go libraries would lose data. go-diskfs 1.9 drops set-id and sticky bits, Sylabs' 1.0 truncates files that end
// in a hole, and neither reads lz4. unsquashfs would have to be installed on each runner.
package squashfs

import (
	"encoding/binary"
	"io"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"skerry.internal/internal/format/sif"
)

const (
	minBlockSize = 4 << 10
	maxBlockSize = 1 << 20
	metadataSize = 8 << 10
	// These many decompressed blocks are cached.
	cachedMetadata, cachedFragments = 1024, 32

	// The size of a block has one of these bits if the block is stored without compression.
	plainMetadata = 1 << 15
	plainData     = 1 << 24
	// absent is the index of a fragment or of attributes that a file does not have.
	absent = 1<<32 - 1
)

type superblock struct {
	Magic, Inodes, Modified, BlockSize, Fragments    uint32
	Compressor, BlockLog, Flags, IDs, Major, Minor   uint16
	Root                                             reference
	Size, IDTable, XattrTable                        int64
	InodeTable, DirTable, FragmentTable, ExportTable int64
}

// FS is a file system. It is safe for concurrent use. Faults of the file are a *sif.Refusal.
type FS struct {
	file       *io.SectionReader
	super      superblock
	decompress decompressor
	metadata   *lru.Cache[int64, metadataBlock]
	fragments  *lru.Cache[uint32, []byte]
}

// Open reads the superblock.
func Open(file *io.SectionReader) (*FS, error) {
	f := &FS{file: file}
	head, err := f.read(0, binary.Size(f.super))
	if err != nil {
		return nil, err
	}
	_, _ = binary.Decode(head, binary.LittleEndian, &f.super) // head has its size
	switch {
	case sif.Detect(head) != sif.Squashfs:
		return nil, &sif.Refusal{Problem: "its file system is not squashfs 4", Remedy: "convert it with apptainer build NEW.sif FILE"}
	case f.super.Size > file.Size():
		return nil, sif.Damaged("it has only %d of %d bytes", file.Size(), f.super.Size)
	case f.super.BlockSize < minBlockSize || f.super.BlockSize > maxBlockSize:
		return nil, sif.Damaged("its block size is %d", f.super.BlockSize)
	}
	f.metadata, _ = lru.New[int64, metadataBlock](cachedMetadata) // it fails only for a size below 1
	f.fragments, _ = lru.New[uint32, []byte](cachedFragments)
	f.decompress, err = decompressorOf(f.super.Compressor)
	return f, err
}

// Created returns when the file system was made.
func (f *FS) Created() time.Time { return time.Unix(int64(f.super.Modified), 0).UTC() }

func (f *FS) read(offset int64, size int) ([]byte, error) {
	if offset < 0 || offset > f.file.Size()-int64(size) {
		return nil, sif.Damaged("it refers to data beyond its end")
	}
	data := make([]byte, size)
	_, err := f.file.ReadAt(data, offset)
	return data, err
}

// block returns the content of a block, which has from 1 to limit bytes.
func (f *FS) block(offset int64, size int, plain bool, limit int) ([]byte, error) {
	if size == 0 || size > limit {
		return nil, sif.Damaged("a block has %d bytes", size)
	}
	stored, err := f.read(offset, size)
	if err != nil || plain {
		return stored, err
	}
	content := make([]byte, limit)
	n, err := f.decompress(stored, content)
	if err != nil || n == 0 {
		return nil, undecodable(f.super.Compressor, offset)
	}
	return content[:n], nil
}

// dataBlock takes a size as inodes and the table of fragments store it.
func (f *FS) dataBlock(offset int64, size uint32) ([]byte, error) {
	return f.block(offset, int(size&^plainData), size&plainData != 0, int(f.super.BlockSize))
}
