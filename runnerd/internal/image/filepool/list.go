package filepool

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"skerry.internal/internal/linux/layer"
)

// A list has a key, a number and a size for each file, and ends with the SHA-256 of those.
const recordSize = keySize + 8 + 8

var errBadList = errors.New("a layer's list of pooled files is damaged")

func writeList(name string, files map[key]file) error {
	data := make([]byte, 0, len(files)*recordSize+sha256.Size)
	for k, f := range files {
		data = append(data, k[:]...)
		data = binary.LittleEndian.AppendUint64(data, f.number)
		data = binary.LittleEndian.AppendUint64(data, uint64(f.size))
	}
	sum := sha256.Sum256(data)
	return os.WriteFile(name, append(data, sum[:]...), 0o600)
}

func readList(name string) (map[key]file, error) {
	data, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	end := len(data) - sha256.Size
	if end < 0 || end%recordSize != 0 {
		return nil, errBadList
	}
	if sum := sha256.Sum256(data[:end]); !bytes.Equal(sum[:], data[end:]) {
		return nil, errBadList
	}
	files := make(map[key]file, end/recordSize)
	for r := range slices.Chunk(data[:end], recordSize) {
		files[key(r)] = file{binary.LittleEndian.Uint64(r[keySize:]), int64(binary.LittleEndian.Uint64(r[keySize+8:]))}
	}
	return files, nil
}

// Load keeps the files in a list that an earlier process has saved. After an error, the layer must not be used.
func (p *Pool) Load(list string) error {
	files, err := readList(list)
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	slices.Sort(p.unswept)
	for k, f := range files {
		c, known := p.files[k]
		if !known {
			_, known = slices.BinarySearch(p.unswept, f.number/layer.PoolDirFiles)
			c.number = f.number
		}
		if !known || c.number != f.number {
			return errors.New("a layer's files are not in the pool")
		}
	}
	for k, f := range files {
		p.use(k, f)
	}
	return nil
}

// Release gives up the files in a list that was saved or loaded.
func (p *Pool) Release(list string) error {
	files, err := readList(list)
	if err != nil {
		return err
	}
	return p.release(files)
}

// Complete reports whether the pool has all files of a list. It reads its directories with read.
func (p *Pool) Complete(list string, read func(dir string) ([]fs.DirEntry, error)) (bool, error) {
	files, err := readList(list)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, errBadList) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	wanted := map[uint64]uint64{} // a bit for each file, by directory
	for _, f := range files {
		wanted[f.number/layer.PoolDirFiles] |= 1 << (f.number % layer.PoolDirFiles)
	}
	for dir, missing := range wanted {
		entries, err := read(filepath.Dir(p.Dir.File(dir * layer.PoolDirFiles)))
		for _, e := range entries {
			if n, err := strconv.ParseUint(e.Name(), 16, 8); err == nil {
				missing &^= 1 << n
			}
		}
		if missing != 0 {
			return false, err
		}
	}
	return true, nil
}
