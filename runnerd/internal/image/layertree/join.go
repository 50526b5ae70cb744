package layertree

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/klauspost/readahead"

	"skerry.internal/cas"
)

// Opener returns the content of a file.
type Opener func(cas.Entry) (io.ReadCloser, error)

// Join sends the archive of a tree to sink, and all of its bytes also to whole. The tree may
// come from a peer, so whole should limit their number and compute their digest.
func Join(ctx context.Context, store *cas.Store, tree cas.Digest, open Opener, sink Sink, whole io.Writer) error {
	entry, files, err := openTree(ctx, store, tree)
	if err != nil {
		return err
	}
	headers, err := store.OpenFile(ctx, entry)
	if err != nil {
		return err
	}
	defer headers.Close()
	ahead := files
	all := &contents{open: open, next: func() (cas.Entry, error) { return ahead.next(ctx, store) }}
	defer all.closeFile()
	loaded, err := readahead.NewReaderSize(all, 8, 256<<10)
	if err != nil {
		return err
	}
	defer loaded.Close()
	both := io.MultiWriter(whole, sink)
	return readHeaders(headers, func(piece []byte) error {
		if len(piece) > 0 {
			_, err := both.Write(piece)
			return err
		}
		file, err := files.next(ctx, store)
		if errors.Is(err, io.EOF) {
			return errMalformed
		} else if err != nil {
			return err
		}
		content := io.TeeReader(io.LimitReader(loaded, file.Size), whole)
		if err := sink.File(file, content); err != nil {
			return err
		}
		_, err = io.Copy(io.Discard, content)
		return err
	})
}

// contents reads one file after another, each with exactly the size of its entry.
type contents struct {
	open Opener
	next func() (cas.Entry, error)
	file io.ReadCloser
	left int64
}

func (c *contents) Read(p []byte) (int, error) {
	if c.left == 0 {
		c.closeFile()
		entry, err := c.next()
		if err != nil {
			return 0, err
		}
		file, err := c.open(entry)
		if err != nil {
			return 0, err
		}
		c.file, c.left = file, entry.Size
	}
	n, err := io.ReadFull(c.file, p[:min(int64(len(p)), c.left)])
	c.left -= int64(n)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = fmt.Errorf("a file is too short: %w", cas.ErrCorrupt)
	}
	return n, err
}

func (c *contents) closeFile() {
	if c.file != nil {
		_ = c.file.Close() // it was only read
		c.file = nil
	}
}
