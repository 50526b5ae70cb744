package workspace

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"sync"

	"connectrpc.com/connect"
	"golang.org/x/sys/unix"

	"skerry.internal/cas"
	"skerry.internal/proto/problem"
	"skerry.internal/runnerd/internal/files/livetree"
)

// liveBuffer is how much of a live file is read in one call.
const liveBuffer = 256 << 10

// liveSource reads the directory at a host path.
type liveSource string

func (s liveSource) with(read func(*livetree.Cursor) error) error {
	c, err := livetree.Open(string(s))
	if err == nil {
		defer c.Close()
		err = read(c)
	}
	switch {
	case errors.Is(err, livetree.ErrTooDeep):
		return problem.Limit("path", fmt.Sprintf("%d directory levels in a live read", livetree.MaxDepth), "choose another path, or read without live")
	case errors.Is(err, unix.EWOULDBLOCK):
		return fileBusy("a running command holds a lease on the file")
	}
	return pathError(err)
}

// unreadable reports an entry that a walk omits, as a snapshot would: it has been
// removed or replaced, or its mode excludes the daemon.
func unreadable(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission)
}

func fileBusy(what string) error {
	e := problem.New(connect.CodeAborted, problem.WorkspaceBusy, "repeat the call, or read without live", "%s", what)
	e.Field = "path"
	return e.Retry()
}

func (s liveSource) resolve(_ context.Context, p string, follow bool) (e cas.Entry, resolved string, err error) {
	err = s.with(func(c *livetree.Cursor) error {
		e, resolved, err = c.Resolve(p, follow)
		return err
	})
	return e, resolved, err
}

func (s liveSource) readDir(ctx context.Context, dir located) (entries []cas.Entry, err error) {
	err = s.with(func(c *livetree.Cursor) error {
		if entries, err = c.ReadDir(ctx, dir.path); unreadable(err) {
			return nil
		}
		return err
	})
	return entries, err
}

func (s liveSource) open(_ context.Context, file located) (content Content, e cas.Entry, err error) {
	err = s.with(func(c *livetree.Cursor) error {
		content, e, err = c.OpenFile(file.path)
		return err
	})
	if err != nil {
		return nil, e, err
	}
	if e.Size > liveBuffer {
		return liveFile{io.NewSectionReader(unshrunk{content, file.path}, 0, e.Size), content}, e, nil
	}
	// Jobs often rewrite small files in place. A copy cannot shrink.
	data := make([]byte, e.Size)
	n, err := content.ReadAt(data, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, e, errors.Join(err, content.Close())
	}
	e.Size = int64(n)
	return liveFile{io.NewSectionReader(bytes.NewReader(data), 0, e.Size), content}, e, nil
}

type liveFile struct {
	*io.SectionReader
	io.Closer
}

// unshrunk fails a read that ends before the size that was reported to the caller.
type unshrunk struct {
	file io.ReaderAt
	path string
}

// ReadAt implements io.ReaderAt.
func (u unshrunk) ReadAt(p []byte, offset int64) (int, error) {
	n, err := u.file.ReadAt(p, offset)
	if errors.Is(err, io.EOF) {
		err = fileBusy(Display(u.path) + " was truncated during the read")
	}
	return n, err
}

var scanBuffers = sync.Pool{New: func() any { return new([liveBuffer]byte) }}

func (s liveSource) scan(_ context.Context, b *grepBatch) error {
	buf := scanBuffers.Get().(*[liveBuffer]byte)
	defer scanBuffers.Put(buf)
	return s.with(func(c *livetree.Cursor) error {
		for i, f := range b.files {
			b.searched[i].Growing = true
			err := b.file(i, func(add func([]byte) error) error { return c.Scan(f.path, buf[:], add) })
			if err != nil && !unreadable(err) {
				return err
			}
		}
		return nil
	})
}
