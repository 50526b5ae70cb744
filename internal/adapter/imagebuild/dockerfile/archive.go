package dockerfile

import (
	"archive/tar"
	"bufio"
	"bytes"
	"compress/bzip2"
	"compress/gzip"
	"errors"
	"fmt"
	"io"

	"github.com/klauspost/compress/zstd"
	"github.com/ulikunitz/xz"

	"skerry.internal/internal/adapter/imagebuild"
)

// archive returns the walk of a tar archive, or nil for another file. Only the content decides.
func (c *Context) archive(name string) func(imagebuild.Visitor) error {
	err := c.decompress(name, func(r io.Reader) error {
		_, err := tar.NewReader(r).Next()
		return err
	})
	if err != nil && !errors.Is(err, errXZ) {
		return nil
	}
	return func(visit imagebuild.Visitor) error {
		if err := c.decompress(name, func(r io.Reader) error { return imagebuild.WalkArchive(r, visit) }); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		return nil
	}
}

// errXZ marks a file that Docker may be able to unpack, such as one with a filter for machine code.
var errXZ = errors.New("ADD cannot read this xz file")

// openXZ reads the first block's header too, which names the filters.
func openXZ(r io.Reader) (io.Reader, error) {
	z, err := xz.NewReader(r)
	if err != nil {
		return nil, err
	}
	buffered := bufio.NewReader(z)
	if _, err := buffered.Peek(1); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return buffered, nil
}

func (c *Context) decompress(name string, read func(io.Reader) error) error {
	f, err := c.root.Open(name)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	return Decompress(f, read)
}

// Decompress passes a stream to read, without any compression that Docker knows.
func Decompress(f io.Reader, read func(io.Reader) error) error {
	r := bufio.NewReader(f)
	switch magic, _ := r.Peek(4); {
	case bytes.HasPrefix(magic, []byte("\x1f\x8b")):
		z, err := gzip.NewReader(r)
		if err != nil {
			return err
		}
		return read(z)
	case bytes.HasPrefix(magic, []byte("BZh")):
		return read(bzip2.NewReader(r))
	case bytes.Equal(magic, []byte("\xfd7zX")):
		z, err := openXZ(r)
		if err != nil {
			return fmt.Errorf("%w (%w); use COPY, and tar in a RUN instruction", errXZ, err)
		}
		return read(z)
	case bytes.Equal(magic, []byte("\x28\xb5\x2f\xfd")):
		z, err := zstd.NewReader(r)
		if err != nil {
			return err
		}
		defer z.Close()
		return read(z)
	}
	return read(r)
}
