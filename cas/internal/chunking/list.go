package chunking

import (
	"sort"

	"skerry.internal/cas/internal/object"
)

const (
	chunkListVersion = 1
	// ChunkedFrom is the size in bytes from which a file is kept in chunks.
	ChunkedFrom = 2 << 20
)

// List is the object that says of which chunks a large file is made.
type List struct {
	Whole  object.Digest // of the file's whole content
	Size   int64
	Chunks []chunkRef
}

type chunkRef struct {
	Digest object.Digest
	Off    int64
	Size   int64
}

func (c *List) Add(d object.Digest, size int) {
	c.Chunks = append(c.Chunks, chunkRef{Digest: d, Off: c.Size, Size: int64(size)})
	c.Size += int64(size)
}

// At returns the index of the chunk that holds offset off.
func (c *List) At(off int64) int {
	return sort.Search(len(c.Chunks), func(i int) bool { return c.Chunks[i].Off+c.Chunks[i].Size > off })
}

func (c *List) Marshal() []byte {
	e := &object.Encoder{B: make([]byte, 0, 64+36*len(c.Chunks))}
	e.B = append(e.B, 'S', 'K', 'L', chunkListVersion)
	e.Digest(c.Whole)
	e.Uvarint(uint64(c.Size))
	e.Uvarint(uint64(len(c.Chunks)))
	for _, ref := range c.Chunks {
		e.Digest(ref.Digest)
		e.Uvarint(uint64(ref.Size))
	}
	return e.B
}

func ParseList(b []byte) (*List, error) {
	d := &object.Decoder{B: b}
	d.Magic('L', chunkListVersion, "chunk list")
	c := &List{Whole: d.Digest("file digest")}
	size := int64(d.UpTo(1<<63-1, "file size"))
	n := d.Count(object.DigestSize+1, "number of chunks")
	for i := 0; i < n && d.Err == nil; i++ {
		digest := d.Digest("chunk digest")
		length := d.UpTo(object.MaxObjectSize, "chunk size")
		if length == 0 || int64(length) > size-c.Size {
			d.Fail("chunk size")
			break
		}
		c.Add(digest, int(length))
	}
	if c.Size != size {
		d.Fail("sum of the chunks")
	}
	return c, d.End("chunk list")
}
