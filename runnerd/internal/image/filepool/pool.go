// Package filepool keeps one uncompressed copy of each file that unpacked layers share.
//
// The pool has no state of its own on disk. Each layer has a list of the files that it uses, and a
// file exists while a list names it. Files are not synced: they are trusted after a restart only
// through the list of a layer that is trusted, and Sweep removes the others.
package filepool

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"

	"skerry.internal/cas"
	"skerry.internal/internal/linux/layer"
)

const keySize = 20

// key identifies content. It includes the chunk list, because the digest of a whole chunked file is only a peer's word.
type key [keySize]byte

func keyOf(file cas.Entry) key {
	sum := sha256.Sum256(binary.LittleEndian.AppendUint64(slices.Concat(file.Digest.Bytes(), file.Chunks.Bytes()), uint64(file.Size)))
	return key(sum[:])
}

// file is one of the pool's.
type file struct {
	number uint64
	size   int64
}

type counted struct {
	number uint64
	users  int
}

// Pool is safe for concurrent use.
type Pool struct {
	Dir layer.Pool

	mu             sync.Mutex
	files          map[key]counted
	bytes, removed int64
	next           uint64
	// unswept are the directories that an earlier process has written.
	unswept []uint64
}

// Open returns an empty pool, whose directory need not exist. The caller then calls Load for each layer.
func Open(dir layer.Pool) (*Pool, error) {
	dirs, err := numbersIn(dir.Dir())
	p := &Pool{Dir: dir, files: map[key]counted{}, next: 1, unswept: dirs}
	if len(dirs) > 0 {
		p.next = (slices.Max(dirs) + 1) * layer.PoolDirFiles
	}
	return p, err
}

func numbersIn(dir string) (numbers []uint64, _ error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		if n, err := strconv.ParseUint(e.Name(), 16, 48); err == nil {
			numbers = append(numbers, n)
		}
	}
	return numbers, err
}

// Size returns what the files take.
func (p *Pool) Size() layer.Size {
	p.mu.Lock()
	defer p.mu.Unlock()
	return layer.Size{Bytes: p.bytes, Inodes: int64(len(p.files))}
}

// Removed returns the size of all files that have lost their last user since Open.
func (p *Pool) Removed() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.removed
}

// use counts a user of some content, and returns its number. That is f's if the content is new. It needs mu.
func (p *Pool) use(k key, f file) uint64 {
	c, known := p.files[k]
	if !known {
		c.number = f.number
		p.bytes += f.size
	}
	c.users++
	p.files[k] = c
	return c.number
}

// release removes the files that have no other user.
func (p *Pool) release(files map[key]file) error {
	var unused []uint64
	p.mu.Lock()
	for k, f := range files {
		c := p.files[k]
		c.users--
		if c.users > 0 {
			p.files[k] = c
			continue
		}
		delete(p.files, k)
		p.bytes -= f.size
		p.removed += f.size
		unused = append(unused, c.number)
	}
	p.mu.Unlock()
	return p.remove(unused...)
}

func (p *Pool) remove(numbers ...uint64) error {
	slices.Sort(numbers)
	for i, n := range numbers {
		if err := os.Remove(p.Dir.File(n)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if i+1 == len(numbers) || numbers[i+1]/layer.PoolDirFiles != n/layer.PoolDirFiles {
			_ = os.Remove(filepath.Dir(p.Dir.File(n))) // only if it is empty
		}
	}
	return nil
}

// Sweep removes what a crash has left. Only the first call does anything.
func (p *Pool) Sweep() error {
	var used []uint64
	p.mu.Lock()
	dirs := p.unswept
	p.unswept = nil
	if len(dirs) > 0 {
		for _, c := range p.files {
			used = append(used, c.number)
		}
	}
	p.mu.Unlock()
	slices.Sort(used)
	var unused []uint64
	for _, dir := range dirs {
		first := dir * layer.PoolDirFiles
		offsets, err := numbersIn(filepath.Dir(p.Dir.File(first)))
		if err != nil {
			return err
		}
		for _, offset := range offsets {
			if _, found := slices.BinarySearch(used, first+offset); !found {
				unused = append(unused, first+offset)
			}
		}
	}
	return p.remove(unused...)
}
