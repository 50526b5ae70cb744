package packfile

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/cas/internal/object"
	"skerry.internal/internal/base/atomicfile"
)

const (
	HeaderSize  = 64
	packVersion = 1
	packSuffix  = ".pack"
)

var packMagic = [8]byte{'S', 'K', 'R', 'Y', 'P', 'A', 'C', 'K'}

// packHeader stands at the start of each pack file.
type packHeader struct {
	seq     uint64
	UUID    [16]byte // of the store
	created int64    // Unix nanoseconds; for people only
}

func (h *packHeader) marshal() []byte {
	b := make([]byte, HeaderSize)
	copy(b, packMagic[:])
	binary.LittleEndian.PutUint32(b[8:], packVersion)
	binary.LittleEndian.PutUint64(b[16:], h.seq)
	copy(b[24:40], h.UUID[:])
	binary.LittleEndian.PutUint64(b[40:], uint64(h.created))
	binary.LittleEndian.PutUint32(b[60:], object.Checksum(b[:60]))
	return b
}

func ParseHeader(b []byte) (packHeader, error) {
	var h packHeader
	if len(b) < HeaderSize || [8]byte(b[:8]) != packMagic {
		return h, fmt.Errorf("pack magic is wrong: %w", object.ErrCorrupt)
	}
	if object.Checksum(b[:60]) != binary.LittleEndian.Uint32(b[60:]) {
		return h, fmt.Errorf("pack header checksum is wrong: %w", object.ErrCorrupt)
	}
	if v := binary.LittleEndian.Uint32(b[8:]); v != packVersion {
		return h, &object.VersionError{What: "pack", Got: uint64(v), Want: packVersion}
	}
	h.seq = binary.LittleEndian.Uint64(b[16:])
	copy(h.UUID[:], b[24:40])
	h.created = int64(binary.LittleEndian.Uint64(b[40:]))
	return h, nil
}

func Name(seq uint64) string { return fmt.Sprintf("%016x%s", seq, packSuffix) }

// List returns the sequence numbers of the packs in dir, ascending.
// Files of other names are left alone. A pack that is a symbolic link is an error.
func List(dir string) ([]uint64, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var seqs []uint64
	for _, e := range entries {
		digits, ok := strings.CutSuffix(e.Name(), packSuffix)
		if seq, err := strconv.ParseUint(digits, 16, 64); ok && err == nil && Name(seq) == e.Name() {
			if e.Type()&os.ModeSymlink != 0 {
				return nil, fmt.Errorf("the pack %s is a symbolic link, through which the store would change another file; replace the link with a copy of its target", filepath.Join(dir, e.Name()))
			}
			seqs = append(seqs, seq)
		}
	}
	slices.Sort(seqs)
	return seqs, nil
}

// createPack makes pack seq with its header, durable in its directory before
// anything is appended to it.
func createPack(dir string, seq uint64, uuid [16]byte) (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(dir, Name(seq)), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	h := packHeader{seq: seq, UUID: uuid, created: time.Now().UnixNano()}
	_, err = f.WriteAt(h.marshal(), 0)
	if err == nil {
		err = unix.Fdatasync(int(f.Fd()))
	}
	if err == nil {
		err = atomicfile.SyncDir(dir)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close(), os.Remove(f.Name()))
	}
	return f, nil
}

// ReadHeader checks that f is pack seq of the store uuid.
func ReadHeader(f *os.File, seq uint64, uuid [16]byte) error {
	b := make([]byte, HeaderSize)
	if _, err := f.ReadAt(b, 0); err != nil && !errors.Is(err, io.EOF) && !Unreadable(err) {
		return err
	}
	h, err := ParseHeader(b)
	if err != nil {
		return fmt.Errorf("%s: %w", Name(seq), err)
	}
	if h.seq != seq || h.UUID != uuid {
		return fmt.Errorf("%s belongs to pack %016x of store %x: %w", Name(seq), h.seq, h.UUID, object.ErrCorrupt)
	}
	return nil
}
