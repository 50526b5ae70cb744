package chunking

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding"
	"fmt"
	"hash"
	"runtime"
	"slices"

	"skerry.internal/cas/internal/object"
)

const (
	chunkMemoryVersion = 1
	// MaxMemoryBytes bounds all memories of a store together, on disk.
	MaxMemoryBytes = 128 << 20
)

// Memory is what is known of a large file's content since it was read:
// how to tell each chunk by a MAC, which is seven times as fast as its digest
// and its search, and the whole file's hash half-way at some of the cuts. It
// belongs to a chunk list, wherever such a file lies.
type Memory struct {
	Digest object.Digest // of the chunk list
	List   *List
	MACs   []MAC
	Mids   []MidState // ascending
}

// MidState is a SHA-256 of a file's first chunks, not yet ended.
type MidState struct {
	Chunks int
	State  []byte
}

// resumeAt returns the longest known start of the file that is at most n
// chunks long, and the hash of it.
func (m *Memory) resumeAt(n int) (known []MidState, h hash.Hash) {
	h = sha256.New()
	if m == nil {
		return nil, h
	}
	end := len(m.Mids)
	for end > 0 && m.Mids[end-1].Chunks > n {
		end--
	}
	if end == 0 || h.(encoding.BinaryUnmarshaler).UnmarshalBinary(m.Mids[end-1].State) != nil {
		return nil, sha256.New()
	}
	return slices.Clone(m.Mids[:end]), h
}

// Marshal returns the memory, sealed with the store's key. The version of Go
// is part of it, since the hash's state is Go's own.
func (m *Memory) Marshal(uuid [16]byte, key *MACKey) []byte {
	e := &object.Encoder{B: make([]byte, 0, 256+16*len(m.MACs)+128*len(m.Mids))}
	e.B = append(e.B, 'S', 'K', 'M', chunkMemoryVersion)
	e.B = append(e.B, uuid[:]...)
	e.Str(runtime.Version())
	e.Digest(m.Digest)
	e.Uvarint(uint64(len(m.MACs)))
	for i := range m.MACs {
		e.B = append(e.B, m.MACs[i][:]...)
	}
	e.Uvarint(uint64(len(m.Mids)))
	for _, s := range m.Mids {
		e.Uvarint(uint64(s.Chunks))
		e.Str(string(s.State))
	}
	return append(e.B, key.Sealed(e.B)...)
}

// ParseMemory reads the memory of list, whose digest is d.
func ParseMemory(b []byte, uuid [16]byte, key *MACKey, d object.Digest, list *List) (*Memory, error) {
	cut := len(b) - sha256.Size
	if cut < 0 || !hmac.Equal(b[cut:], key.Sealed(b[:cut])) {
		return nil, fmt.Errorf("chunk memory seal: %w", object.ErrCorrupt)
	}
	r := &object.Decoder{B: b[:cut]}
	r.Magic('M', chunkMemoryVersion, "chunk memory")
	of := r.Take(16, "uuid")
	version := r.Str(100, "version of Go")
	m := &Memory{Digest: r.Digest("chunk list"), List: list}
	m.MACs = make([]MAC, r.Count(len(MAC{}), "MACs"))
	for i := range m.MACs {
		copy(m.MACs[i][:], r.Take(uint64(len(MAC{})), "MAC"))
	}
	n := r.Count(2, "states")
	for i := 0; i < n && r.Err == nil; i++ {
		m.Mids = append(m.Mids, MidState{int(r.UpTo(uint64(len(m.MACs)), "chunks")), []byte(r.Str(1000, "state"))})
	}
	if err := r.End("chunk memory"); err != nil {
		return nil, err
	}
	if [16]byte(of) != uuid || version != runtime.Version() || m.Digest != d || len(m.MACs) != len(list.Chunks) {
		return nil, fmt.Errorf("chunk memory of another store, file or build: %w", object.ErrInvalid)
	}
	return m, nil
}
