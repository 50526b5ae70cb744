package chunking

import (
	"errors"
	"io"
)

// Cutter makes the chunks of a large file that a chunkStream reads:
// remembered ones where their MACs say so, zeros in holes, and what the
// search for cuts finds elsewhere. The chunks are the same that fastCDC.each
// makes of the file's bytes.
type Cutter struct {
	Stream *Stream
	Pipe   *chunkPipe
	byMAC  map[MAC]int // of the remembered chunks; made when first needed

	off   int64      // here the next chunk begins
	queue []*segment // that end behind off
}

// Run sends all chunks to the pipe.
func (c *Cutter) Run() error {
	for c.off < c.Stream.Size {
		x, err := c.head()
		if err != nil {
			return err
		}
		switch {
		case x.equal && x.off == c.off:
			err = c.sendSegment(x)
		case c.Stream.Holes.At(c.off) > StoreMaxChunk:
			err = c.sendZeros()
		default:
			err = c.search()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// head returns the piece that holds off, read.
func (c *Cutter) head() (*segment, error) {
	for len(c.queue) > 0 && c.queue[0].off+int64(c.queue[0].size) <= c.off {
		c.queue[0].free()
		c.queue = c.queue[1:]
	}
	if len(c.queue) == 0 {
		if _, err := c.pull(); err != nil {
			return nil, err
		}
		return c.head()
	}
	return c.queue[0], c.queue[0].wait()
}

func (c *Cutter) pull() (*segment, error) {
	x, err := c.Stream.pull()
	if err != nil {
		return nil, err
	}
	c.queue = append(c.queue, x)
	return x, x.wait()
}

// sendSegment sends a remembered chunk; its buffer goes with it.
func (c *Cutter) sendSegment(x *segment) error {
	j := &Job{buf: x.buf, bytes: x.bytes, size: x.size, mac: x.mac, hasMAC: true,
		Digest: c.Stream.Memory.List.Chunks[x.index].Digest}
	x.buf, x.bytes = nil, nil
	c.queue = c.queue[1:]
	c.off += int64(j.size)
	return c.Pipe.send(j)
}

func (c *Cutter) sendZeros() error {
	z := zeroes()
	c.off += int64(z.size)
	return c.Pipe.send(&Job{bytes: z.bytes[:z.size+1], size: z.size, Digest: z.digest})
}

// search finds where the next chunk ends. If it is a remembered one at
// another place, those behind it are expected there too.
func (c *Cutter) search() error {
	j, err := c.next()
	if err != nil {
		return err
	}
	if m := c.Stream.Memory; m != nil {
		j.mac, j.hasMAC = c.Pipe.key.Of(j.bytes), true
		if i, ok := c.find(j); ok {
			j.Digest = m.List.Chunks[i].Digest
		}
	}
	c.off += int64(j.size)
	return c.Pipe.send(j)
}

// find looks for the chunk among the remembered ones.
func (c *Cutter) find(j *Job) (int, bool) {
	m := c.Stream.Memory
	if c.byMAC == nil {
		c.byMAC = make(map[MAC]int, len(m.MACs))
		for i, mac := range m.MACs {
			c.byMAC[mac] = i
		}
	}
	i, ok := c.byMAC[j.mac]
	if !ok || m.List.Chunks[i].Size != int64(j.size) {
		return 0, false
	}
	if !c.expected(j) {
		c.Stream.delta.Store(c.off - m.List.Chunks[i].Off)
	}
	return i, true
}

// expected reports whether the chunk is where the stream expects it, which
// need not be the only place of it in the file.
func (c *Cutter) expected(j *Job) bool {
	m := c.Stream.Memory
	was := c.off - c.Stream.delta.Load()
	if was < 0 || was >= m.List.Size {
		return false
	}
	i := m.List.At(was)
	return m.List.Chunks[i].Off == was && m.MACs[i] == j.mac
}

// likelyChunk is a size that few chunks reach.
const likelyChunk = 7 * AverageChunk / 4

// next copies the bytes at off into a job, and finds the end of its chunk.
func (c *Cutter) next() (*Job, error) {
	j := &Job{buf: Buffers.Get().(*Buffer)}
	have := 0
	for _, limit := range [...]int{likelyChunk, StoreMaxChunk} {
		for want := int(min(int64(limit)+1, c.Stream.Size-c.off)); have < want; {
			at := c.off + int64(have)
			x, err := c.covering(at)
			if err != nil {
				return nil, err
			}
			have += copy(j.buf[have:want], x.bytes[at-x.off:x.size])
		}
		if j.size = StoreCDC.cut(j.buf[:min(have, limit)]); j.size < limit {
			break
		}
	}
	j.bytes = j.buf[:min(have, j.size+1)]
	return j, nil
}

// covering returns the piece that holds off, which is not before the queue.
func (c *Cutter) covering(off int64) (*segment, error) {
	for _, x := range c.queue {
		if off < x.off+int64(x.size) {
			return x, x.wait()
		}
	}
	for {
		x, err := c.pull()
		if errors.Is(err, io.EOF) {
			return nil, io.ErrUnexpectedEOF
		}
		if err != nil || off < x.off+int64(x.size) {
			return x, err
		}
	}
}
