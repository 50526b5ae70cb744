package chunking

import (
	"io"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"skerry.internal/cas/internal/object"
)

const (
	plainSegment = 1 << 20  // is read at once where nothing is known
	minHole      = 64 << 10 // shorter holes are read like data
)

// Stream reads a large file ahead, in order, in pieces that are the
// remembered chunks wherever these may be expected, and compares their MACs.
// Pieces in holes are not read at all.
type Stream struct {
	Stopped func() bool
	FD      int
	Size    int64
	Holes   Holes
	Memory  *Memory // nil: nothing is known
	Key     *MACKey

	delta atomic.Int64 // how far the remembered chunks have moved
	queue chan *segment
	work  chan *segment
	quit  chan struct{}
	wg    sync.WaitGroup
}

// segment is a piece of the file.
type segment struct {
	off   int64
	size  int
	index int     // of the remembered chunk that may be here; -1: none
	buf   *Buffer // nil: zeros
	bytes []byte  // with the byte behind it, if index is not -1
	mac   MAC
	equal bool // it is that chunk
	err   error
	ready chan struct{} // closed when the rest is set
}

// Start reads ahead with a few goroutines until close.
func (s *Stream) Start(workers int) {
	depth := min(2*workers, 8)
	s.queue, s.work, s.quit = make(chan *segment, depth), make(chan *segment, depth), make(chan struct{})
	s.wg.Go(s.plan)
	for range workers {
		s.wg.Go(func() {
			for x := range s.work {
				s.load(x)
				close(x.ready)
			}
		})
	}
}

func (s *Stream) Close() {
	close(s.quit)
	s.wg.Wait()
}

// plan divides the file.
func (s *Stream) plan() {
	defer close(s.queue)
	defer close(s.work)
	for off := int64(0); off < s.Size; {
		x := s.next(off)
		off += int64(x.size)
		for _, to := range []chan *segment{s.queue, s.work} {
			select {
			case to <- x:
			case <-s.quit:
				return
			}
		}
	}
}

// next returns the piece at off.
func (s *Stream) next(off int64) *segment {
	x := &segment{off: off, index: -1, ready: make(chan struct{})}
	if hole := s.Holes.At(off); hole >= minHole {
		x.size = int(min(hole, StoreMaxChunk))
		x.bytes = zeroes().bytes[:x.size]
		return x
	}
	limit := min(s.Size-off, plainSegment)
	if was := off - s.delta.Load(); s.Memory != nil && was >= 0 && was < s.Memory.List.Size {
		i := s.Memory.List.At(was)
		c := &s.Memory.List.Chunks[i]
		if c.Off == was && s.mayBe(i, off) {
			x.index, limit = i, c.Size
		} else if c.Off < was {
			limit = min(limit, c.Off+c.Size-was)
		}
	}
	x.size = int(limit)
	return x
}

// mayBe reports whether chunk i, if its bytes and the next one are at off,
// would be cut there now as it was: the last one ends with the file, and
// where others end depends on what is behind them.
func (s *Stream) mayBe(i int, off int64) bool {
	end := off + s.Memory.List.Chunks[i].Size
	if s.Memory.List.Chunks[i].Size > StoreMaxChunk {
		return false // of no file that this cutting made
	}
	if i == len(s.Memory.List.Chunks)-1 {
		return end == s.Size
	}
	return end+2 <= s.Size // an odd last byte is not looked at: see fastCDC.cut
}

// load reads the piece.
func (s *Stream) load(x *segment) {
	if s.Stopped() {
		x.err = &object.StoreError{Err: object.ErrWalkStopped}
		return
	}
	if x.bytes != nil { // zeros
		return
	}
	x.buf = Buffers.Get().(*Buffer)
	want := x.size
	if x.index >= 0 && x.off+int64(want) < s.Size {
		want++
	}
	x.bytes = x.buf[:want]
	if x.err = ReadFullAt(s.FD, x.bytes, x.off); x.err != nil {
		return
	}
	s.Holes.Clear(x.bytes, x.off)
	if x.index >= 0 {
		x.mac = s.Key.Of(x.bytes)
		x.equal = x.mac == s.Memory.MACs[x.index]
	}
}

// ReadFullAt fills b; a file that is shorter is errMemoryStale.
func ReadFullAt(fd int, b []byte, off int64) error {
	for len(b) > 0 {
		n, err := unix.Pread(fd, b, off)
		switch {
		case err == unix.EINTR:
			continue
		case err != nil:
			return err
		case n == 0:
			return ErrMemoryStale
		}
		b, off = b[n:], off+int64(n)
	}
	return nil
}

// pull returns the next piece, or io.EOF.
func (s *Stream) pull() (*segment, error) {
	x, ok := <-s.queue
	if !ok {
		return nil, io.EOF
	}
	return x, nil
}

// wait waits until the piece was read.
func (x *segment) wait() error {
	<-x.ready
	return x.err
}

// free gives the buffer back.
func (x *segment) free() {
	if x.buf != nil {
		Buffers.Put(x.buf)
	}
	x.buf, x.bytes = nil, nil
}

// Reread returns remembered chunk i, which is still where it was.
func (s *Stream) Reread(i int) ([]byte, error) {
	ref := s.Memory.List.Chunks[i]
	b := make([]byte, min(ref.Size+1, s.Size-ref.Off))
	if err := ReadFullAt(s.FD, b, ref.Off); err != nil {
		return nil, err
	}
	s.Holes.Clear(b, ref.Off)
	if s.Key.Of(b) != s.Memory.MACs[i] {
		return nil, ErrMemoryStale
	}
	return b[:ref.Size], nil
}
