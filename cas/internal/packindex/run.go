package packindex

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	mathbits "math/bits"
	"os"
	"path/filepath"
	"sort"

	"golang.org/x/sys/unix"

	"skerry.internal/cas/internal/object"
)

// Loc is where an object lies.
type Loc struct {
	Pack         uint64
	Off          int64 // of the record's header
	Stored, Size uint64
}

type Entry struct {
	Digest object.Digest
	Loc    Loc
}

const (
	indexVersion    = 1
	indexHeaderSize = 64
	indexFanoutSize = 256 * 4
	EntrySize       = 64
	indexFooterSize = 4
)

var indexMagic = [8]byte{'S', 'K', 'R', 'Y', 'I', 'N', 'D', 'X'}

// Run is an immutable sorted index of the packs first to last, mapped
// into memory. It has an entry for each of their records that is not dead; of
// several records of one object the newest comes first.
type Run struct {
	Path        string
	First, Last uint64
	Count       int
	dead        []uint64 // bits of entries that a collection removed; nil for none. The index's lock guards it
	DeadCount   int
	Data        []byte // the whole file
	fanout      []byte
	entries     []byte
}

func Name(first, last uint64) string { return fmt.Sprintf("%016x-%016x.idx", first, last) }

// OpenRun maps and checks the whole run.
func OpenRun(path string) (*Run, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if info.Size() < indexHeaderSize+indexFanoutSize+indexFooterSize {
		return nil, fmt.Errorf("index %s is cut off: %w", filepath.Base(path), object.ErrCorrupt)
	}
	data, err := unix.Mmap(int(f.Fd()), 0, int(info.Size()), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return nil, fmt.Errorf("map index %s: %w", filepath.Base(path), err)
	}
	run, err := ParseRun(data)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("index %s: %w", filepath.Base(path), err), unix.Munmap(data))
	}
	run.Path = path
	return run, nil
}

func ParseRun(data []byte) (*Run, error) {
	if len(data) < indexHeaderSize+indexFanoutSize+indexFooterSize || [8]byte(data[:8]) != indexMagic {
		return nil, fmt.Errorf("magic is wrong: %w", object.ErrCorrupt)
	}
	body, ok := object.CutChecksum(data)
	if !ok {
		return nil, fmt.Errorf("checksum is wrong: %w", object.ErrCorrupt)
	}
	if v := binary.LittleEndian.Uint32(data[8:]); v != indexVersion {
		return nil, &object.VersionError{What: "index", Got: uint64(v), Want: indexVersion}
	}
	entries := body[indexHeaderSize+indexFanoutSize:]
	count := binary.LittleEndian.Uint64(data[16:])
	if count != uint64(len(entries))/EntrySize || len(entries)%EntrySize != 0 {
		return nil, fmt.Errorf("%d entries do not fit the file: %w", count, object.ErrCorrupt)
	}
	return &Run{
		First: binary.LittleEndian.Uint64(data[24:]), Last: binary.LittleEndian.Uint64(data[32:]),
		Count: int(count), Data: data,
		fanout: body[indexHeaderSize:][:indexFanoutSize], entries: entries,
	}, nil
}

func (r *Run) Close() error {
	if r.Data == nil {
		return nil
	}
	data := r.Data
	r.Data, r.fanout, r.entries, r.Count = nil, nil, nil, 0
	return unix.Munmap(data)
}

func (r *Run) fan(i int) int {
	return min(int(binary.LittleEndian.Uint32(r.fanout[4*i:])), r.Count)
}

// find returns where d is.
func (r *Run) find(d object.Digest) (Loc, bool) {
	i, ok := r.Search(d)
	if !ok {
		return Loc{}, false
	}
	return r.Entry(i).Loc, true
}

// IsDead reports whether a collection has removed entry i.
func (r *Run) IsDead(i int) bool { return r.dead != nil && r.dead[i/64]&(1<<(i%64)) != 0 }

// Search looks for d and answers its newest entry that is not dead.
func (r *Run) Search(d object.Digest) (int, bool) {
	lo, hi := r.bucket(d[0])
	for i := r.lowerBound(d, lo, hi); i < hi && bytes.Equal(r.digest(i), d[:]); i++ {
		if !r.IsDead(i) {
			return i, true
		}
	}
	return 0, false
}

// bucket returns the range of the entries whose first byte is b.
func (r *Run) bucket(b byte) (lo, hi int) {
	hi = r.fan(int(b))
	if b > 0 {
		lo = r.fan(int(b) - 1)
	}
	return lo, max(lo, hi)
}

// interpolateFrom is the number of entries from which guessing a digest's
// place beats halving.
const interpolateFrom = 64

// lowerBound returns the first entry in [lo, hi) that is not less than d, or
// hi. Digests are evenly spread, so that their bits tell about where it lies:
// in a large run that spares most of the memory that halving would touch.
func (r *Run) lowerBound(d object.Digest, lo, hi int) int {
	n := hi - lo
	if n < interpolateFrom {
		return r.halve(d, lo, hi)
	}
	key := binary.BigEndian.Uint64(d[1:])
	ahead := func(key uint64) int {
		whole, _ := mathbits.Mul64(key, uint64(n))
		return int(whole)
	}
	at := lo + ahead(key)
	for range 3 {
		if k := binary.BigEndian.Uint64(r.digest(at)[1:]); k <= key {
			at = min(at+ahead(key-k), hi-1)
		} else {
			at = max(at-ahead(k-key), lo)
		}
	}
	return r.gallop(d, lo, hi, at)
}

// gallop looks for the lower bound in growing steps from at.
func (r *Run) gallop(d object.Digest, lo, hi, at int) int {
	if r.less(at, d) {
		lo = at + 1
		for step := 1; lo < hi; step *= 2 {
			next := min(lo+step-1, hi-1)
			if !r.less(next, d) {
				hi = next
				break
			}
			lo = next + 1
		}
		return r.halve(d, lo, hi)
	}
	hi = at
	for step := 1; lo < hi; step *= 2 {
		next := max(hi-step, lo)
		if r.less(next, d) {
			lo = next + 1
			break
		}
		hi = next
	}
	return r.halve(d, lo, hi)
}

func (r *Run) halve(d object.Digest, lo, hi int) int {
	return lo + sort.Search(hi-lo, func(i int) bool { return !r.less(lo+i, d) })
}

func (r *Run) less(i int, d object.Digest) bool {
	return bytes.Compare(r.digest(i), d[:]) < 0
}

func (r *Run) digest(i int) []byte { return r.entries[i*EntrySize:][:object.DigestSize] }

// PackOf returns in which pack entry i lies.
func (r *Run) PackOf(i int) uint64 {
	return binary.LittleEndian.Uint64(r.entries[i*EntrySize+object.DigestSize:])
}

// raw returns entry i as it lies in the file.
func (r *Run) raw(i int) []byte { return r.entries[i*EntrySize:][:EntrySize] }

func (r *Run) Entry(i int) Entry {
	b := r.raw(i)
	return Entry{
		Digest: object.Digest(b),
		Loc: Loc{
			Pack: binary.LittleEndian.Uint64(b[32:]), Off: int64(binary.LittleEndian.Uint64(b[40:])),
			Stored: binary.LittleEndian.Uint64(b[48:]), Size: binary.LittleEndian.Uint64(b[56:]),
		},
	}
}

// LostPacks adds the packs that the run has records of and that are not there.
func (r *Run) LostPacks(there, lost map[uint64]bool) {
	whole := true
	for seq := r.First; seq <= r.Last && whole; seq++ {
		whole = there[seq]
	}
	for j := 0; j < r.Count && !whole; j++ {
		if seq := r.PackOf(j); !there[seq] && !r.IsDead(j) {
			lost[seq] = true
		}
	}
}

func (l *Loc) End() int64 { return l.Off + object.RecordHeaderSize + int64(l.Stored) }
