package chunking

import (
	"errors"
	"sort"

	"golang.org/x/sys/unix"
)

// Holes says where a sparse file of a given size has no data. The zero value
// is a file without holes.
type Holes struct {
	Sparse bool
	size   int64
	Data   []Extent // where it has data, ascending
}

// FindHoles asks the file system where a file with fewer blocks than bytes
// has its data. One that cannot tell has no holes.
func FindHoles(fd int, size int64) Holes {
	return findHoles(func(at int64, whence int) (int64, error) { return unix.Seek(fd, at, whence) }, size)
}

func findHoles(seek func(at int64, whence int) (int64, error), size int64) Holes {
	h := Holes{Sparse: true, size: size}
	for at := int64(0); at < size; {
		data, err := seek(at, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) || err == nil && data >= size {
			break // only a hole is left
		}
		if err != nil {
			return Holes{}
		}
		hole, err := seek(data, unix.SEEK_HOLE)
		if err != nil || hole <= data {
			return Holes{}
		}
		// A writer can fill a hole between two seeks. The format forbids adjacent extents.
		if last := len(h.Data) - 1; last >= 0 && data == at {
			data, h.Data = h.Data[last].Offset, h.Data[:last]
		}
		at = min(hole, size)
		h.Data = append(h.Data, Extent{data, at - data})
	}
	if len(h.Data) == 1 && h.Data[0] == (Extent{0, size}) {
		return Holes{}
	}
	return h
}

// next returns the index of the first extent that ends behind off.
func (h *Holes) next(off int64) int {
	return sort.Search(len(h.Data), func(i int) bool { return h.Data[i].Offset+h.Data[i].Length > off })
}

// At returns for how many bytes there is no data from off on.
func (h *Holes) At(off int64) int64 {
	if !h.Sparse {
		return 0
	}
	end := h.size
	if i := h.next(off); i < len(h.Data) {
		end = h.Data[i].Offset
	}
	return max(0, end-off)
}

// Clear zeroes what lies in holes in b, the file's bytes from off on. So the
// content that is stored has zeros there, whatever the file held by the time
// it was read: a restore is going to leave the holes out.
func (h *Holes) Clear(b []byte, off int64) {
	if !h.Sparse {
		return
	}
	end := off + int64(len(b))
	for at, i := off, h.next(off); at < end; i++ {
		data := Extent{end, 0}
		if i < len(h.Data) {
			data = h.Data[i]
		}
		if data.Offset > at {
			clear(b[at-off : min(data.Offset, end)-off])
		}
		at = data.Offset + data.Length
	}
}

// Extent is a range of a sparse file that holds data; the rest is holes.
type Extent struct{ Offset, Length int64 }
