package chunking

import (
	"errors"
	"io"
	"sync"
	"sync/atomic"

	"skerry.internal/cas/internal/object"
)

// chunkPipe spreads the work on a large file's chunks: the caller cuts, one
// goroutine hashes the whole, a few hash and store the chunks.
type chunkPipe struct {
	put   func(j *Job) error
	key   *MACKey // to make the chunks' MACs; nil: none are needed
	whole WholeHash
	order chan *Job // to the whole file's hash
	work  chan *Job
	wg    sync.WaitGroup
	Jobs  []*Job

	failed atomic.Bool
	mu     sync.Mutex
	err    error
}

const StoreMaxChunk = 2 << 20

// Buffer holds a chunk and the byte behind it.
type Buffer [StoreMaxChunk + 1]byte

var Buffers = sync.Pool{New: func() any { return new(Buffer) }}

// Job is one chunk on its way. Its buffer goes back when both have done
// with it.
type Job struct {
	buf    *Buffer // nil: bytes belong to nobody
	bytes  []byte  // the chunk and, unless it is the last, the byte behind it
	size   int
	Digest object.Digest // zero: to be found
	Known  bool          // the digest was given, not made of the bytes
	mac    MAC
	hasMAC bool
	uses   atomic.Int32
}

func (j *Job) Chunk() []byte { return j.bytes[:j.size] }

// NewPipe starts the goroutines; finish ends them. whole is the hash of
// the whole file, which knows what a memory may spare it.
func NewPipe(workers int, whole WholeHash, key *MACKey, put func(j *Job) error) *chunkPipe {
	p := &chunkPipe{put: put, key: key, whole: whole, order: make(chan *Job, 2*workers), work: make(chan *Job, 2*workers)}
	p.wg.Go(p.hashWhole)
	for range workers {
		p.wg.Go(p.storeChunks)
	}
	return p
}

// add takes a copy of the next chunk, without the byte behind it.
func (p *chunkPipe) add(chunk []byte) error {
	j := &Job{buf: Buffers.Get().(*Buffer), size: len(chunk)}
	j.bytes = j.buf[:copy(j.buf[:], chunk)]
	return p.send(j)
}

// send hands a job over.
func (p *chunkPipe) send(j *Job) error {
	if p.failed.Load() {
		return object.ErrWalkStopped
	}
	j.Known = !j.Digest.IsZero()
	j.uses.Store(2)
	p.Jobs = append(p.Jobs, j)
	p.order <- j
	p.work <- j
	return nil
}

func (p *chunkPipe) hashWhole() {
	for j := range p.order {
		if !p.failed.Load() {
			if err := p.whole.add(j); err != nil {
				p.fail(err)
			}
		}
		j.done()
	}
}

func (p *chunkPipe) storeChunks() {
	for j := range p.work {
		if !p.failed.Load() {
			if err := p.store(j); err != nil {
				p.fail(err)
			}
		}
		j.done()
	}
}

func (p *chunkPipe) store(j *Job) error {
	if !j.Known {
		j.Digest = object.DigestOf(j.Chunk())
	}
	if p.key != nil && !j.hasMAC {
		j.mac = p.key.Of(j.bytes)
	}
	return p.put(j)
}

func (j *Job) done() {
	if j.uses.Add(-1) > 0 {
		return
	}
	if j.buf != nil {
		Buffers.Put(j.buf)
	}
	j.buf, j.bytes = nil, nil
}

func (p *chunkPipe) fail(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err == nil {
		p.err = err
	}
	p.failed.Store(true)
}

// Finish waits for all chunks and returns their list. readErr is how cutting
// ended.
func (p *chunkPipe) Finish(readErr error) (*List, error) {
	close(p.order)
	close(p.work)
	p.wg.Wait()
	if p.err != nil && (readErr == nil || errors.Is(readErr, object.ErrWalkStopped)) {
		return nil, p.err
	}
	if readErr != nil {
		return nil, readErr
	}
	list := &List{}
	for _, j := range p.Jobs {
		list.Add(j.Digest, j.size)
	}
	var err error
	list.Whole, err = p.whole.sum()
	return list, err
}

// CutInto cuts r into chunks for the pipe.
func (p *chunkPipe) CutInto(r io.Reader, buf []byte) (*List, error) {
	return p.Finish(StoreCDC.Each(r, buf, p.add))
}

// Memory is what is to be remembered of the file that the pipe read.
func (p *chunkPipe) Memory(d object.Digest, list *List) *Memory {
	m := &Memory{Digest: d, List: list, MACs: make([]MAC, len(p.Jobs)), Mids: p.whole.mids}
	for i, j := range p.Jobs {
		m.MACs[i] = j.mac
	}
	return m
}
