package filecopy

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"skerry.internal/internal/base/clientfile"
)

// stamp identifies one version of a local file. A program can reset the modification time, but not
// the change time. The zero stamp, of a system that has no change time, is never cached.
type stamp struct{ device, inode, size, modified, changed int64 }

// settleTime exceeds the resolution of timestamps. A file that changed more recently could
// change again without getting a new stamp.
const settleTime = 2 * time.Second

const recordSize = 5*8 + sha256.Size

// digestCache remembers the digests of one directory's files. Its file is a sequence of records,
// each a stamp and a digest. A damaged record matches no file, or causes an extra copy.
type digestCache struct {
	file  string // may be empty
	began time.Time
	known map[stamp][sha256.Size]byte
}

// newDigestCache must be called before the files' stamps are read.
func newDigestCache(cacheDir, dir string) *digestCache {
	c := &digestCache{began: time.Now()}
	if cacheDir != "" {
		c.file = filepath.Join(cacheDir, fmt.Sprintf("%.16x.v1", sha256.Sum256([]byte(dir))))
	}
	return c
}

func (c *digestCache) load() {
	data, _ := os.ReadFile(c.file) // without it, all files are read
	c.known = make(map[stamp][sha256.Size]byte, len(data)/recordSize)
	for ; len(data) >= recordSize; data = data[recordSize:] {
		field := func(i int) int64 { return int64(binary.LittleEndian.Uint64(data[8*i:])) }
		c.known[stamp{field(0), field(1), field(2), field(3), field(4)}] = [sha256.Size]byte(data[5*8:])
	}
}

// fill sets the digest, or the error, of each local file.
func (c *digestCache) fill(ctx context.Context, root *os.Root, files map[string]*node) error {
	var g errgroup.Group
	g.SetLimit(2 * runtime.GOMAXPROCS(0))
	stale := false
	for name, n := range files {
		var cached bool
		if n.sum, cached = c.known[n.stamp]; !cached || n.stamp == (stamp{}) {
			stale = true
			g.Go(func() error {
				n.sum, n.err = digestOf(ctx, root, name)
				return ctx.Err()
			})
		}
	}
	if err := g.Wait(); err != nil {
		return err
	}
	if stale && c.file != "" {
		c.save(files)
	}
	return nil
}

// save ignores errors, because the next run can read the files again.
func (c *digestCache) save(files map[string]*node) {
	data, settled := make([]byte, 0, len(files)*recordSize), c.began.Add(-settleTime).UnixNano()
	for _, n := range files {
		if s := n.stamp; n.err == nil && s != (stamp{}) && s.changed < settled {
			for _, field := range [...]int64{s.device, s.inode, s.size, s.modified, s.changed} {
				data = binary.LittleEndian.AppendUint64(data, uint64(field))
			}
			data = append(data, n.sum[:]...)
		}
	}
	if len(data) > 0 && os.MkdirAll(filepath.Dir(c.file), 0o700) == nil {
		_ = clientfile.Write(c.file, 0o600, func(f *os.File) error {
			_, err := f.Write(data)
			return err
		})
	}
}

func digestOf(ctx context.Context, root *os.Root, name string) (sum [sha256.Size]byte, _ error) {
	f, err := root.Open(name)
	if err != nil {
		return sum, err
	}
	defer func() { _ = f.Close() }()
	defer context.AfterFunc(ctx, func() { _ = f.Close() })()
	buffer := buffers.Get().(*[64 << 10]byte)
	defer buffers.Put(buffer)
	h := sha256.New()
	_, err = io.CopyBuffer(h, struct{ io.Reader }{f}, buffer[:]) // File.WriteTo would allocate another
	return [sha256.Size]byte(h.Sum(nil)), err
}

var buffers = sync.Pool{New: func() any { return new([64 << 10]byte) }}
