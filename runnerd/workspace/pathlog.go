package workspace

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"hash/fnv"
	"io/fs"
	"os"

	"skerry.internal/cas"
	"skerry.internal/internal/base/atomicfile"
)

// A path log tells which commits changed a path without reading them: per commit
// its digest, its parent's and the hashes of the paths that it changed. It only
// saves time. A commit that it lacks, as after a crash or a move from another
// runner, is read instead, and so is one that may have changed the path.
const (
	pathLogName = "/paths.log"
	// mostHashes is how many paths a record names; one of a commit that changed more
	// says that it may have changed anything.
	mostHashes = 256
	anyPath    = 1<<16 - 1
	// mostPathLog bounds a log, in bytes; then it keeps its newer half.
	mostPathLog = 4 << 20
	// recordHead is two digests, the number of hashes and the checksum.
	recordHead = 2*cas.DigestSize + 2 + 4
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func hashPath(p string) uint32 {
	h := fnv.New32a()
	_, _ = h.Write([]byte(p))
	return h.Sum32()
}

// touched gathers the paths that a commit changes.
type touched struct {
	hashes []uint32
	any    bool
}

func (t *touched) add(path string) {
	if t.any = t.any || len(t.hashes) == mostHashes; !t.any {
		t.hashes = append(t.hashes, hashPath(path))
	}
}

// record is the commit's part of the log.
func (t *touched) record(commit, parent cas.Digest) []byte {
	n := len(t.hashes)
	out := append(append(make([]byte, 0, recordHead+4*n), commit.Bytes()...), parent.Bytes()...)
	if t.any {
		out = binary.LittleEndian.AppendUint16(out, anyPath)
	} else {
		out = binary.LittleEndian.AppendUint16(out, uint16(n))
		for _, h := range t.hashes {
			out = binary.LittleEndian.AppendUint32(out, h)
		}
	}
	return binary.LittleEndian.AppendUint32(out, crc32.Checksum(out, castagnoli))
}

// notePaths adds a commit to the log. The caller holds the lane. What is not
// noted is only slower to find.
func (h *history) notePaths(commit, parent cas.Digest, t touched) {
	err := appendPathLog(h.dir.path+pathLogName, t.record(commit, parent))
	if err != nil {
		h.dir.log.Warn("changed paths not noted; the history of files gets slower", "err", err)
	}
}

func appendPathLog(name string, record []byte) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	info, err := f.Stat()
	if err == nil {
		_, err = f.Write(record)
	}
	if err = errors.Join(err, f.Close()); err != nil || info.Size() < mostPathLog {
		return err
	}
	return halvePathLog(name)
}

// halvePathLog leaves the newer half of the records.
func halvePathLog(name string) error {
	all, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	at := 0
	for n := 0; at < len(all)/2; at += n {
		if _, n = parsePaths(all[at:]); n == 0 {
			at = len(all) // damaged: nothing behind it can be read
			break
		}
	}
	return atomicfile.Write(name, all[at:], 0o600)
}

// pathRecord is one commit's, within the bytes of the log.
type pathRecord struct {
	parent cas.Digest
	any    bool
	hashes []byte
}

// parsePaths gives the first record and its length, 0 where there is none.
func parsePaths(b []byte) (r pathRecord, n int) {
	if len(b) < recordHead {
		return r, 0
	}
	count := int(binary.LittleEndian.Uint16(b[2*cas.DigestSize:]))
	if r.any = count == anyPath; r.any {
		count = 0
	}
	n = recordHead + 4*count
	if len(b) < n || crc32.Checksum(b[:n-4], castagnoli) != binary.LittleEndian.Uint32(b[n-4:]) {
		return r, 0
	}
	r.parent, _ = cas.DigestFromBytes(b[cas.DigestSize : 2*cas.DigestSize])
	r.hashes = b[2*cas.DigestSize+2 : n-4]
	return r, n
}

// may reports whether the commit may have changed the path with a hash.
func (r pathRecord) may(hash uint32) bool {
	for b := r.hashes; len(b) > 0; b = b[4:] {
		if binary.LittleEndian.Uint32(b) == hash {
			return true
		}
	}
	return r.any
}

// readPaths reads the log. What follows a damage, as a crash leaves it, is cut off.
func (h *history) readPaths() map[cas.Digest]pathRecord {
	all, err := os.ReadFile(h.dir.path + pathLogName)
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			h.dir.log.Warn("log of changed paths not read", "err", err)
		}
		return nil
	}
	records := make(map[cas.Digest]pathRecord, len(all)/(recordHead+4))
	for at := 0; at < len(all); {
		r, n := parsePaths(all[at:])
		if n == 0 {
			if err := os.Truncate(h.dir.path+pathLogName, int64(at)); err != nil {
				h.dir.log.Warn("log of changed paths not mended", "err", err)
			}
			break
		}
		commit, _ := cas.DigestFromBytes(all[at : at+cas.DigestSize])
		records[commit] = r
		at += n
	}
	return records
}
